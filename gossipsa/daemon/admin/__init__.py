"""Operators' requests: the admin socket, and queries to other gateways.

`admin` serves each `request` of the `admin_operations`, or passes it to a feature. `admin_client` is the
other end. `mesh_questions` asks and answers other gateways, and `gateway_answers` validates what they say.
`session_search` finds the `sessions` that `gossipsa disconnect` means.
"""
