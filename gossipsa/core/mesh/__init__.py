"""Communication between gateways: first contact, encrypted messages and the distribution of trust.

Start with `mesh_port`, which sends and receives every message over the sessions of `gossipsa.wire`.

- Messages: `mesh_message`, `message_codec`, `rare_report`.
- Finding gateways: `introductions`, `contacts`.
- Membership data: `mesh_view`, `own_metadata`.
- Trust: `trust_keeper`, `renewed_identities`.
"""
