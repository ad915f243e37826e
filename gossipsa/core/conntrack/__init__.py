"""Replicates clients' connection tracking and NAT entries, so that their connections survive a failover.

- `scope`: which entries a client may have.
- `forwarded`: the entry of a tunnel whose port is forwarded.
- `table`: the entries that this gateway knows, by client.
- `delivery`: the owner's send queue for one replica.
- `replication`: the owner's and the replica's side of the protocol.
- `installing`: when entries are written to the kernel and deleted from it.
- `losses`: counts the entries that would not survive.
"""
