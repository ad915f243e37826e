"""Schedules of faults: their kinds, their text form, and how they are injected and shrunk."""
