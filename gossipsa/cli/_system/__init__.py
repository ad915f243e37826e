"""The commands that start and stop processes, and integrate them with the host."""
