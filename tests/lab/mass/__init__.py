"""A pair of real gateways with thousands of synthetic clients, for `make bench`.

`client` speaks IKEv2 and ESP, `population` gives the clients their habits and a network, and `pair` sets up
the gateways. The scenarios are in `scenarios/mass.py`.
"""
