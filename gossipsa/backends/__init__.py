"""Everything that reads or changes the host: the kernel, the IKE daemon, addresses and routes.

The core does no IO, and the daemon carries out its effects through this package. Start with the two
interfaces, `ike_daemon` and `kernel.backend`, and then `reconciler`, which combines them.

- `strongswan`: the `IkeDaemon` adapter for charon, using the `ha` plugin and VICI.
- `kernel`: SAs, policies and routes over netlink.
- `memory`: a kernel in user space and a stand-in for the IKE daemon, for the demo and the tests.
- `reconciler`: installs, activates, restores and removes clients.
- `addresses`: adds, announces and removes service addresses.
- `steering`: leads the packets for one public address to the service addresses.
- `guards`: keeps traffic for moved clients from leaving unencrypted.
- `ha_guard`: keeps local users away from the HA link, which carries keys.
- `netlink`, `packets`: what all of these use to talk to the kernel, and to build and filter packets.
- `child_policies`, `decoys`: what the reconciler and the IKE daemon's adapter both need for an import.
- `services`, `journal`, `programs`, `batches`: systemd, the operator's programs, and batching in trio.
"""
