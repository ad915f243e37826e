"""Reserves and releases virtual IPs in charon's pools.

`placeholders` serves ordinary pools, and `address_pools` those of the ha plugin.
"""
