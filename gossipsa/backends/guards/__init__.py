"""Computes the networks that guards against cleartext traffic must cover. No IO.

`home_networks` has those of one gateway's clients, and `traffic` those of one client. `cover` and
`quick_cover` bound their number. `daemon.features.guards` decides when a guard is needed, and
`backends.kernel.xfrm` installs it.
"""
