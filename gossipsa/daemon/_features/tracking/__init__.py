"""The checks of `[track]`: links and routes, hosts that must answer, and an operator's command.

A check returns its problem in words, or an empty string if it passes. `core.tracking` decides what follows.
"""
