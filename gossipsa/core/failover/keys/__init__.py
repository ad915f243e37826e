"""What must continue across owners: ESP sequence numbers, IKE message IDs, and the ages of SAs.

The modules:

    numbers                ESP sequence numbers
    kept_keys              whether a moved client keeps its keys
    paced_rekeys           the rekeys after a takeover
    sa_ages                the dates of SAs, across gateways and restarts
    lifetimes              the IKE daemon's timers for imported SAs
    lane_sharing           spreads a key's lanes over its owner and replicas
    used_message_ids       brings a client to the message ID of the IKE daemon's next request
    message_id_sync        makes the IKE daemon accept the client's next request
"""
