"""The logic of one gateway, as a state machine without IO: inputs go in, effects come out.

Start with `gateway`, the class that both the daemon and the simulator drive, then read `model.inputs` and
`model.effects`. docs/internals/architecture.md describes the layers.

- Protocols: `swim` (membership), `mesh` (sessions and trust), `replication`, `failover`, `addresses` (service
  addresses), `tickets`, `conntrack`. `model` has the types that they share.
- `clients` constructs the parts that deal with clients, and routes everything to them.
- The gateway in its mesh: `first_contact`, `membership_changes`, `replica_set`, `drain`, `tracking`.
- Operators' queries: `inspection`.
- Time: `timers`, `steady_time`.
"""
