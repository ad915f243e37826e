"""A second implementation of docs/internals/protocol.md, which shares no code with gossipsa.

The observer is a mesh member that displays the mesh, and optionally a standby. Start with `observer`, which
has the protocol logic and does no IO; `sockets` runs it, and `screen` shows its view.

- Encoding: `form`, `kinds`.
- Trust and encryption: `identity`, `introductions`, `noise`, `sessions`.
- Membership: `members`, `probing`.
- Copies and takeovers: the package `standby`.
"""
