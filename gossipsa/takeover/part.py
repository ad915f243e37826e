"""What every part of `takeover` works with. `core/clients.py` makes the parts, and gives them their turns."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import msgspec

from gossipsa.core.outbox import Outbox
from gossipsa.core.settings import GatewaySettings
from gossipsa.identifiers import Holder
from gossipsa.replication.lane_ledger import LaneLedger
from gossipsa.replication.replicator import Replicator
from gossipsa.replication.store import RecordStore
from gossipsa.takeover.deadlines import Deadlines
from gossipsa.takeover.peers import Peers, ToldAddresses


class Shared(msgspec.Struct, frozen=True, kw_only=True):
    """What there is once a gateway."""

    me: Holder
    settings: GatewaySettings
    peers: Peers
    """The other gateways."""
    replicator: Replicator
    """The clients that are ours."""
    store: RecordStore
    """Copies of others' records."""
    ledger: LaneLedger
    told_addresses: ToldAddresses
    """Where clients are served."""
    deadlines: Deadlines
    outbox: Outbox
    """Takes what is to be done, said and reported."""
    random: Random
    entropy: Callable[[int], bytes]
    """Returns that many fresh random bytes."""


class Part:
    """Has the shared things at hand. Other parts on which it relies are named by its constructor."""

    def __init__(self, shared: Shared) -> None:
        self._me = shared.me
        self._settings = shared.settings.takeover
        self._peers = shared.peers
        self._replicator = shared.replicator
        self._store = shared.store
        self._told_addresses = shared.told_addresses
        self._deadlines = shared.deadlines
        self._outbox = shared.outbox
        self._entropy = shared.entropy
