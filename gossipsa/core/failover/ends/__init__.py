"""Ends sessions on every gateway, and keeps an ended session from being taken over.

The modules:

    ended_sessions         decides whether a deletion ends the session, and keeps that from returning
    terminations           finds the deliberate ends that have crossed a move or a repair
    early_ends             remembers the ends of sessions whose records may still return after a restart
    last_messages          shows whether a DELETE exchange has ended an IKE_SA
    delete_requests        repeats the DELETE of a terminated session
    reconnections          ends the old session of a client that has reconnected with another virtual IP
    stalled_deletions      recognises a deletion that a takeover has caused during a stall of this host
"""
