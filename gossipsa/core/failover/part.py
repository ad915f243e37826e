"""The objects that all parts dealing with clients share. `core/parts.py` constructs those parts."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import msgspec

from gossipsa.core.failover.advertised_addresses import AdvertisedAddresses
from gossipsa.core.failover.client_contexts import ClientContexts
from gossipsa.core.failover.notices import Notices
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.timers import Backlog
from gossipsa.identifiers import GatewayInstance


class FailoverDependencies(msgspec.Struct, frozen=True, kw_only=True):
    """The objects of which each gateway has exactly one."""

    me: GatewayInstance
    settings: GatewaySettings
    peers: Members
    """The other gateways."""
    cases: ClientContexts
    """What is known of each client, and being done about it."""
    replicator: Replicator
    """The records that are ours."""
    store: RecordStore
    """Copies of others' records."""
    ledger: LaneLedger
    told_addresses: AdvertisedAddresses
    """Where clients are served."""
    notices: Notices
    backlog: Backlog
    """Work on very many clients."""
    outbox: Outbox
    """Takes what is to be done, said and reported."""
    random: Random
    entropy: Callable[[int], bytes]
    """Returns that many fresh random bytes."""


class FailoverComponent:
    """Has the shared things at hand. Other parts on which it relies are named by its constructor."""

    def __init__(self, shared: FailoverDependencies) -> None:
        self._me = shared.me
        self._settings = shared.settings.takeover
        self._peers = shared.peers
        self._replicator = shared.replicator
        self._store = shared.store
        self._advertised_addresses = shared.told_addresses
        self._contexts = shared.cases
        self._deadlines = shared.cases.deadlines
        self._notices = shared.notices
        self._backlog = shared.backlog
        self._outbox = shared.outbox
        self._entropy = shared.entropy
