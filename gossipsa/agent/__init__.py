"""The client agent, `gossipsa client`: an optional service beside strongSwan on a laptop or branch router.

It keeps NAT pinholes open towards the standbys, and stores a ticket for each connection. Start with `agent`,
which does the IO, and `keeper`, which makes the decisions.

- Logic without IO: `keeper`, `pinhole_keeper`, `ticket_keeper`, `datagram`.
- The host: `connection`, `own_network`, `key_teller`, `privileges`, `waking_clock`.
- Configuration and status: `settings`, `report`.
"""
