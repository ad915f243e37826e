"""The daemon process: the sockets, clock, randomness and tasks around the core, which does no IO itself.

`main` opens the backends that `config` names, and `service` wires one gateway together. `run_loop` feeds
inputs to the core, bundled by `gathered_inputs`, and `effect_dispatch` routes its effects.

- What failover needs: `transport` (the mesh's sockets), `clients`, `addresses` and `state`.
- What is built on failover: `features`, with one package for each, such as health tracking or RADIUS.
- What operators use: `admin`, `settings`, `events`, `metrics`, `health` and `doctor`.
- Start, restart and supervision: `process`.
- Shared by all: `clock`, `request_boundary`, `finding_codes` and `declarations`.

To add a check, ask what its failure should do:

- Move the clients to a healthier gateway: see `features/tracking`.
- Show in `gossipsa status` and the alerts, from what the daemon already knows: see `health`.
- The same, after a look at the host or at charon's configuration: see `doctor`.
"""
