"""Drains the gateway before strongSwan stops.

`stop_drain` decides when to start and to give up, and reports its `drain_progress`. Gateways that stop
together take turns through `stop_notices`. `checks` finds systemd units that would not ask for the drain.
"""
