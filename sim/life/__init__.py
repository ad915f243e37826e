"""Ordinary life: runs in which keys expire, clients sleep and vanish, and an operator does maintenance.

- `campaign` draws the schedules, `entries` reads them, and `runner` runs them. `edits` changes settings.
- A `device` is a client with its twin at a plain gateway. `shared_draws` gives both the same timers.
- `sessions`, `hard_lifetimes`, `leftovers` and `alarms` are the judge. `births` has the true ages of the SAs.
"""
