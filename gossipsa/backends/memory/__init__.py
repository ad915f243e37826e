"""Backends that keep everything in memory, for the demo and the simulator."""
