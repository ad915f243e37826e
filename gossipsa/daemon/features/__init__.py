"""What the daemon does beside failover. Each package is one feature.

- `tracking`: checks whose failure drains the gateway.
- `arrivals`: updown scripts and ARP for clients that have moved.
- `conntrack`: connection tracking and NAT entries that follow their clients.
- `guards`: routes and rules against cleartext traffic.
- `initiation`: tunnels that the gateway initiates.
- `drills`: failover drills.
- `drift`: differences between the gateways' strongSwan configurations.
- `radius`: accounting for clients that have moved.
- `stops`: the drain before strongSwan stops.
- `history`: the failover history.
- `sessions`: the session log.
- `notify`: programs that run when a service address moves.
- `leases`: pools of virtual IPs that gateways share.
- `ends`: `gossipsa disconnect`, and the stored ends of sessions.
- `joining`: tells the mesh that `gossipsa setup` has not finished here.
- `reauthentication`: deadlines that follow their clients.
- `groups`, `routed`, `address_requests`: what service addresses need beside the address itself.
- `steering`: one public address on which all gateways are active.
- `applications`: the stream of clients, and their attachments.

In each package, the same file has the same job. The first two extend the classes in `feature` and `task`
here, and the others exist where they are needed.

- `feature.py` declares its events, admin requests, metrics, health reasons and checks.
- `task.py` connects it to the running daemon: effects, mesh messages, request handlers and status.
- `settings.py` has its table of the configuration file, `health.py` its reasons, and `checks.py` its part
  of `gossipsa doctor`.

To add a feature, list it in `registry`. The daemon then calls its task through `running`. The published
schemas stay typed and in one place each, so a new table also gets a field in `Configuration`, new status
one in `GatewayStatus`, and a new argument one in `Request`. What to replicate and when to drain are
decisions of the core, where the simulator tests them.
"""
