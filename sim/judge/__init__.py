"""Plays a schedule, and decides what became of each client and why."""
