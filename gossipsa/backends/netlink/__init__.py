"""The host's `links`, `addresses`, `routes`, `rules` and `neighbours`, and their `changes`, over rtnetlink.

pyroute2 encodes and decodes the messages (`rtnl`), unless their number grows with the clients. Client routes
and the dumps of routes, rules and addresses have their own code, as XFRM and connection tracking do.
`python -m tests.bench netlink` shows why, and `tests/backends/netlink` compares the results with pyroute2's.

`nftables` encodes packet filters.

All netlink protocols share `framing` (headers and attributes), `sockets` (with trio) and `blocking`.
"""
