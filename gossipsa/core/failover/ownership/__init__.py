"""Keeps records current, and decides who owns a client when gateways disagree.

The modules:

    own_clients            the owner's side: records follow the IKE daemon and the kernel
    stored_copies          the replica's side: stores copies, handles ownership announcements
    conflict               two gateways own one client
    connections            one peer has several connections, or has reconnected
    stale_copies           corrects a presumed owner whose copy is outdated
    quiet_clients          confirms a client that wakes up, and suspends the rekey of one that sleeps
    confirmations          contacts the clients of a large group after their imports
    custody                keeps a record replicated while its client has no owner
    relays                 finds a client that roamed while it had no owner
"""
