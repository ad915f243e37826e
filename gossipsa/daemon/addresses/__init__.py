"""The gateway's addresses on the host. `address_watch` starts the other modules.

`address_holder` adds and removes service addresses. `own_addresses` follows the IKE addresses,
`mesh_address` the mesh address, and `host_address_list` all addresses of the host. `filtered_link` and
`next_hops` keep a standby from taking an address that would not work here.
"""
