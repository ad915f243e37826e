"""Backends that put a service address on this host and attract its traffic.

`core.addresses` decides which gateway holds an address; this package carries the decision out. Start with the
interface in `backend`, and the `settings` that select an implementation.

- Methods: `lan` (with `neighbours`), `route`, and `command` (with `unfinished`).
- Address groups: `groups`, `devices`, `group_routes`, and `linked` for the methods other than `lan`.
- `host` changes addresses and routes over netlink, and `client_packets` detects clients' traffic.
"""
