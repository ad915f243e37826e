"""Enumerates small schedules: one fault and one client action, at a grid of timings.

`schedules` defines them, and `runner` runs and judges them.
"""
