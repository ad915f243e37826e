"""Finds differences between the gateways' strongSwan configurations.

Each gateway keeps an `inventory` of what charon has `loaded`, of what its `files` say, and of its
`certificates`. `task` fetches those of the other gateways, `comparison` finds the differences, and
`narrowing` the clients that they would harm.
A failover depends only on `vtis`, which tells a standby the interfaces that it needs.
"""
