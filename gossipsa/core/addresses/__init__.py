"""Service addresses: floating IPs that move to a standby, with their clients, when their gateway fails.

The gateway that has an address is its holder. Start with service_addresses.py, which runs the state machine
in states.py. See docs/internals/service-addresses.md for the design.

- State: address, table, served_clients, inspection.
- Choosing the holder: standbys, priority, election, _vacancies, planned, _failed_moves, advertisements.
- Moving the clients: places, paths, listening, pending_releases.
"""
