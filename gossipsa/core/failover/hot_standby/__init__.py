"""Prepares takeovers before a failure, and restores the traffic of many clients at once.

The modules:

    arming                 prepares each copy's takeover before the failure
    groups                 restores the traffic of armed clients, ahead of their own takeovers
    group_claims           one claim for a group
    group_grants           answers another replica's group claim
    bursts                 sends a group's redirects
"""
