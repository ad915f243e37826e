"""Shards: groups of one owner's clients that share the same replicas.

A shard is identified by its owner and a number below `SHARD_COUNT`. The number is a hash of the client ID,
keyed with the owner's name, so an ID that was chosen to be alone in its shard at one gateway is not alone at
the next.
"""

import hashlib
from functools import lru_cache

from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName

SHARD_COUNT = 256

type ShardMap = tuple[tuple[GatewayInstance, ...], ...]
"""The replicas of each shard of one owner, in takeover order."""

NOWHERE: ShardMap = ((),) * SHARD_COUNT


def shard_of(client: ClientId, *, owner: GatewayName) -> int:
    """Return the number of a client's shard at this owner: 0 to `SHARD_COUNT` - 1."""
    digest = _salted(owner).copy()
    digest.update(client)
    return digest.digest()[0] % SHARD_COUNT


@lru_cache(maxsize=64)
def _salted(owner: GatewayName) -> hashlib.blake2b:
    return hashlib.blake2b(digest_size=1, key=owner.encode()[:64], person=b"gossipsa shard")
