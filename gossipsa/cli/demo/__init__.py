"""`gossipsa demo`: a mesh of real daemons and simulated clients on one machine, without root.

The daemons use the in-memory kernel in place of XFRM and strongSwan. The clients exchange real ESP packets
and IKEv2 messages with them over UDP. Start with `run`, which kills one gateway and checks what the clients
observe. `playground` keeps the mesh running behind the web page, where the user causes the failures.

- The command: `command`, `arguments`, `interruption`, `hints`, and `playground_page` for --web.
- Service address and reboot: `service_address`, `pair`.
- Gateways: `mesh_files`, `mesh_authority`, `gateway_processes`, `own_network`, `happenings` (their events).
- Clients: `client`, `client_states`, `traffic`.
- Results: `observation`, `analysis`, `timeline`, `report`, `picture`, `drawing`.
- Live view: `stage`, `screen`, `terminal`.
"""
