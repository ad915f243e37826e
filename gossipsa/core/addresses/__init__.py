"""Service addresses: floating IPs that move to a standby, with their clients, when their gateway fails.

The gateway that has an address is its holder. Start with service_addresses.py, which runs the state machine
in states.py. See docs/internals/service-addresses.md for the design.

- State: address, table, part, served_clients, moving_clients, inspection.
- Choosing the holder: standbys, group_reports, priority, election, vacancies, planned, failed_moves,
  advertisements.
- Whether clients can reach the holder: reachability, prober, probes, route_ranks.
- Moving the clients: places, paths, pending_releases.
"""
