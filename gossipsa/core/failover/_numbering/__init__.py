"""The counters that must continue across owners: ESP sequence numbers and IKE message IDs.

The modules:

    numbers                ESP sequence numbers, and the rekey after a takeover
    lane_sharing           spreads a key's lanes over its owner and replicas
    used_message_ids       brings a client to the message ID of the IKE daemon's next request
    message_id_sync        makes the IKE daemon accept the client's next request
"""
