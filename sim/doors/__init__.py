"""Clients behind NAT, with or without the client agent's pinholes. See `masquerade`."""
