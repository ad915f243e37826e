"""The network of examples/networks/site-to-site.md, with any number of tunnels.

peers 100.64.N.2 -- router -- 192.0.2.100 [ a | b ] 10.0.0.100 -- server 10.0.X.1
"""
