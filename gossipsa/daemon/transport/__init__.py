"""The mesh's sockets. They carry bytes, which the core encrypts and authenticates.

- UDP: `udp`, and its queue `unread_datagrams`.
- TCP: `stream_listener`, `stream_sender` and `single_frames`, with `framing` and `tcp_segments`.
- Seeds: `seed_resolver` repeats each `seed_lookup`.
- Warnings: `send_failures`, and `mesh_watch` if no gateway answers.
"""
