"""The daemon's work on clients, apart from installing them, which `backends.reconciler` does.

- IKE: `ike_messages` (redirects and their responses), `ike_probe` (liveness of other gateways),
  `freezer` (no rekeys during a switchover) and `roaming` (clients stay at their service address).
- Kernel: `counters` reads sequence numbers, and `upkeep` restores what other programs delete.
- `witness` and `refused_replies` find the clients whose packets the host drops.
- The IKE daemon: `lifetime_reader` reads its timers, and `unreported` counts clients that the core lacks.
- `owned_clients` lets the rest of the daemon follow this gateway's clients.
"""
