"""Encodes an armed client's netlink messages in advance, and sends them at a failover."""
