"""Makes the kernel and the IKE daemon hold the clients that the core wants on this host.

Each client has one `entry`, with a goal and a phase. `orders` turns the core's effects into goals, `plan`
names the next safe step, and `loop` runs the steps in batches. `reconciler` is the driver's interface.

- Steps: `arrival`, `imports`, `removal`, `requests` and `repair`.
- The hot standby: `arming`, and the step `sending`.
- What the steps share: `host`, `table`, `calls`, `blocks`, `routes`, `lingering` and `obstacles`.
- A client's kernel objects: `client_parts`, `traffic`, `scopes`, `served` and `shared_use`.
- Sequence numbers: `numbers`, `packet_limits`, `live_sas` and `sa_table`.
- Clients that wait for their import: `liveness_checks`.
- After a restart of gossipsa: `leftovers` and `adoption`.

The daemon and the simulator both run this package, so it uses the event loop only through `runtime`.
"""
