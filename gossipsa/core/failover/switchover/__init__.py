"""Moves clients between gateways that both run: drains, failbacks and reclaims.

The modules:

    planned_moves          selects clients for a drain, a failback or a manual move
    switchovers            the owner's side of a switchover
    freezes                keeps a client from rekeying during a planned move
    targets                which replicas can be the target of a move
    reclaim                brings back a client that another gateway may have redirected
    stray_clients          notices clients that send to a replica while their owner is alive
    final_states           the former owner confirms a planned move in the client's place
"""
