"""Keeps traffic between a gateway's clients off the default route once they are on different gateways.

There it would leave unencrypted. This package tracks which networks need a guard; start with `home_networks`.
`exchange` and `formats` share those networks between gateways, and `cover` bounds their number. The routing
rules themselves are installed by `gossipsa.backends.kernel.xfrm`.
"""
