"""Simulations of service addresses.

`service_cluster` adds service addresses to the full simulator, and `campaign` draws faults for it. `lan` runs
the core's address election alone, with scripted membership, which is cheap enough for thousands of faults.
"""
