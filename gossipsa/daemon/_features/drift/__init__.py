"""Finds differences between the gateways' strongSwan configurations. No failover depends on it.

Each gateway keeps an `inventory` of what charon has `loaded` and what its `files` say. `task` fetches those
of the other gateways, `comparison` finds the differences, and `narrowing` the clients that they would harm.
"""
