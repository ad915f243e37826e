"""Finds conditions that no test depends on. See `python -m tools.mutate --help`."""
