"""How gossipsa reads and changes the kernel's SAs, policies, routes and packet filters.

Start with the `Kernel` interface in `backend`. `xfrm` implements it for Linux, and `backends.memory` in user
space. `buffers` is the interface for installing clients without the IKE daemon.

- A client's objects: `client_sas`, `sa_keys`, `data_paths`, `number_setting`, `scope`.
- Networks: `prefix`, `covering_network`, `network_index`.
- nftables: `ike_filter`, `roaming_filter`, `arp_filter`, `leased_table`.
- What the kernel has done: `inbound_watch`, `outbound_watch`, `repair`.
- The host: `host_addresses`, `architecture`.
"""
