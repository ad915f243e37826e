"""What must continue across owners: ESP sequence numbers, and the ages of SAs.

The modules:

    numbers                ESP sequence numbers
    kept_keys              whether a moved client keeps its keys
    paced_rekeys           the rekeys after a takeover
    sa_ages                the dates of SAs, across gateways and restarts
    lifetimes              the IKE daemon's timers for imported SAs
    lane_sharing           spreads a key's lanes over its owner and replicas
    spoiled_keys           replaces a key whose counter another program has set back
"""
