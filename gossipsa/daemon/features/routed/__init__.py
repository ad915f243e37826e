"""What service addresses with `by = "route"` need beside the address: routes and guards for their pools.

A public address needs the guards too.
"""
