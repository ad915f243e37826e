"""Operators' requests: the admin socket, and queries to other gateways."""
