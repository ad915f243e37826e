"""Keeps the virtual IPs of moved clients reserved and routed.

The modules:

    route_generations      makes a reconnected client's route win over a stale one
    unused_routes          withdraws routes that the previous instance left
    address_book           reports virtual IPs in use to their home gateway
    kept_addresses         reserves those virtual IPs in the IKE daemon
"""
