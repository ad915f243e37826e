"""Pools of virtual IPs: their use, and the leases that keep gateways with one pool apart.

docs/internals/leases.md describes the design. `ledger`, `allotment` and `plan` decide without IO, `keeper`
acts on charon, `exchange` asks the other gateways, and `task` connects them to the daemon.
"""
