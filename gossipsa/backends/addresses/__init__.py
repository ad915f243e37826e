"""Backends that put a service address on this host and attract its traffic.

The `addresses` package decides which gateway holds an address; this one carries the decision out. Start with
the interface in `means`. Its implementations are `lan` (with `neighbours` and `linked`), `route` and
`command`. `host` changes addresses and routes over netlink, and `client_packets` detects clients' traffic.
"""
