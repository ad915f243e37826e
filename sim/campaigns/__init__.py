"""Runs many seeds, or the kept schedules, and summarises the results."""
