"""Everything that reads or changes the host: the kernel, the IKE daemon, addresses and routes.

The core does no IO, and the daemon carries out its effects through this package. Start with the two
interfaces, `ike_daemon` and `kernel.backend`, and then `install`, which combines them.

- `strongswan`: the `IkeDaemon` adapter for charon, using the `ha` plugin and VICI.
- `kernel`: SAs, policies and routes over netlink, and an in-memory implementation.
- `install`: the procedures that install, activate, restore and remove clients.
- `addresses`: adds, announces and removes service addresses.
- `guards`: keeps traffic for moved clients from leaving unencrypted.
- `ha_guard`: keeps local users away from the HA link, which carries keys.
- `netlink`, `packets`: what all of these use to talk to the kernel, and to build and filter packets.
- `services`, `batches`: helpers for systemd and for batching in trio.
"""
