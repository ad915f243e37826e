"""Replication of client records from their owner to its replicas (see docs/internals/replication.md).

Start with `replicator`, the owner's side, and `store`, the replica's side.

- Owner's state: `owned_record`, `owned_index`, `refusals`, `under_replicated`, `unprotected_clients`.
- Choosing replicas: `placement`, `rendezvous`, `distance`.
- Sending and retransmitting: `delivery`, `counter_delivery`, `drops`, `in_flight`.
- Replica's memory layout: `packed_record`, `interning`.
- Repair: `anti_entropy`, `audit`, `iblt`, and `recovery_requester` after a restart.
- Shared: `client_index`, `peer_index`, `demands`, `lane_ledger`.
"""
