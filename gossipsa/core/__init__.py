"""The logic of one gateway, as a state machine without IO: inputs go in, effects come out.

Start with `gateway`, the class that both the daemon and the simulator drive, then read `model.inputs` and
`model.effects`. docs/internals/architecture.md describes the layers.

- Protocols: `swim` (membership), `mesh` (sessions and trust), `replication`, `failover`, `addresses` (service
  addresses), `tickets`. `model` has the types that they share.
- Wiring for clients: `clients`, `parts`, `part_table`, `input_router`, `message_router`, `joint_rules`.
- Wiring for the mesh: `first_contact`, `membership_changes`, `replica_set`, `drain`, `tracking`.
- Operators' queries: `inspection`, `client_search`, `failover_plan`, `history`, `outages`.
- Time: `scheduler`, `timers`, `steady_time`.
"""
