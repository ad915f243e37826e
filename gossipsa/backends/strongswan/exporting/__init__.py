"""Learns the state of charon's clients, and keeps it in agreement with charon and the kernel.

Start with `follower`, which feeds HA messages and VICI events into `client_table`. `sweep` finds what
those have missed.
"""
