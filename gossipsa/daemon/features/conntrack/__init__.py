"""Connection tracking and NAT entries that follow their clients. `core.conntrack` replicates them.

`flow_keeper` connects the core to the kernel's `table`, which uses `messages`, `event_socket` and
`sysctls`. `checks` finds firewall rules whose state a failover would lose, with `nat_rules` and
`catch_all_links`.
"""
