"""The packets that gossipsa builds and reads itself, on raw and packet sockets.

- `ip`: IP headers and the checksum. `neighbours`: ARP and neighbour discovery. Neither does IO.
- `link`: packet sockets and hardware addresses. `bpf`: socket filters.
"""
