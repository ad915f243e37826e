"""Enumerates small schedules: one fault and one client action, at a grid of timings.

`schedules` defines them, `runner` runs them, and `reach` decides the one case in which a client may be lost.
"""
