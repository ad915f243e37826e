"""Failover drills: `gossipsa verify` and its schedule.

The owner plays a synthetic client in user space, and sends its ESP to a standby's IKE port. The standby
serves it with kernel SAs, policies and a client route. Every gateway records where it saw the packets, and
the owner works out from that where one was lost.

- The owner: `runner` follows the `schedule`, which also keeps the results, and watches the clients'
  `replies`. `drills` runs a `synthetic_client` for each of the `pools` and `carriers`, and `diagnosis` names
  the step that failed and the fix. The `comparison` of the `results` names the gateway.
  For the `own_path`, the owner has a neighbour run the drills.
- Every gateway: `participant` installs the `tunnel`, with `proxy_arp`, a `relay` or the holder of a `linked`
  address where replies need them. It watches for the `packets` with a `tap`, and asks the kernel about their
  `forwarding`.
- `exchange` carries the `messages` between them.
- `janitor` and `janitor_program` clean up if the daemon is killed.
"""
