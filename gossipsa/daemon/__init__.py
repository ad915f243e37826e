"""The daemon process: the sockets, clock, randomness and tasks around the core, which does no IO itself.

Start with `service`, which wires one gateway together. `run_loop` feeds inputs to the core, and
`effect_dispatch` routes the core's effects to the modules that perform them.

- Process: `main`, `supervisor`, `hardening`, `graceful_restart`, `waiting_start`, `collector`.
- Configuration and stored state: `config`, `config_keys`, `reload`, `state_files`, `state_keeper`.
- Mesh transport: `udp`, `unread_datagrams`, `stream_listener`, `stream_sender`, `single_frames`, `framing`,
  `seed_resolver`.
- Clients: `counters` (ESP sequence numbers), `ike_messages`, `ike_probe`, `network_guards`.
- Addresses: `address_watch`, `address_holder`, `own_addresses`, `mesh_address`.
- Operator requests: `admin`, `admin_client`, `mesh_questions`, `gateway_answers`.
- Monitoring: `event_log`, `event_catalogue`, `metrics`, `counts`, and the packages `health` and `doctor`.
"""
