"""The packets that gossipsa builds and reads itself, on raw and packet sockets.

- `ip` and `udp`: headers and checksums. `neighbours`: ARP and neighbour discovery. None does IO.
- `link`: packet sockets and hardware addresses. `bpf`: socket filters.
- Probes: `hosts` (ping and TCP) and `router_probe` (ARP and neighbour discovery).
"""
