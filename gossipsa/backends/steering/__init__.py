"""Steers the packets for one public address to the service addresses behind it.

The router sends each packet to any service address, and so to any gateway. That gateway gives it the
destination of the client's own service address, and receives or forwards it. Start with `rules`. `table`
loads them and fills their sets, and `probes` tests them.
"""
