"""Example programs: `observer` (a second implementation of the mesh protocol), `addresses` (a cloud hook for
service addresses), and `demo` and `playground`, which run `gossipsa demo` from a checkout.
"""
