"""Ends sessions on every gateway, and keeps an ended session from being taken over.

The modules:

    ended_sessions         decides whether a deletion ends the session, and keeps that from returning
    deletions              the record of a deletion, and the table from cause and situation to outcome
    early_ends             matches ends with records after a start without a restart store
    delete_requests        repeats the DELETE of a terminated session
    reconnections          ends the old session of a client that has reconnected with another virtual IP
    stalled_deletions      recognises a deletion that a takeover has caused during a stall of this host
"""
