"""Continues the IKE message IDs of a client across owners.

The modules:

    used_message_ids       brings a client to the message ID of the IKE daemon's next request
    message_id_sync        makes the IKE daemon accept the client's next request
"""
