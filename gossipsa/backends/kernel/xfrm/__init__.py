"""The Linux kernel backend, which manages SAs, policies and routes over netlink. Start with `kernel`.

- SAs: `security_associations`, `sa_messages`, `sa_record`, `algorithms`, `preload`.
- Packet limits: `expiry`, `segmentation`, `fence_renewal`, `offload_modules`.
- Policies: `policies`, `policy_listing`.
- Routes: `client_routes`, `routes`, `route_metrics`, `ike_routes`, `tunnel_interfaces`.
- Guards against cleartext leaks: `guards`, `guard_tables`, `departure_routes`, `departures`.
- IKE on raw sockets: `ike_sockets`.
- Message layouts: `uapi`, `messages`, `pyroute2_messages`.

Importing `kernel` loads pyroute2. The modules that other packages import do not.
"""
