"""Own clients that have fetched tickets, and which of them are to fetch another one now.

Helpers ask once a minute. That is too late if the gateways of a ticket have begun anew, and can open it no
more; or if one of them was revoked, and can open it still. So they are told, some at a time, and again if
they do not come.

A revoked gateway may have the ticket already, and in it the keys of the IKE_SA. That is rekeyed when the
helper comes: a client that sleeps would not answer, and its gateway's IKE daemon would give it up.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Collection, Iterator
from itertools import islice

import msgspec

from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import ClientId, Endpoint

_MS = 1_000_000
_TOLD_AT_ONCE = 10
_TOLD_EVERY_NS = 50 * _MS
"""200 in a second: their questions leave room for all others that a gateway hears."""
_LOOKED_AT_AT_ONCE = 1_024
_AGAIN_NS = (1_000 * _MS, 2_000 * _MS, 4_000 * _MS)
"""After all were told, when those are that did not come."""
_REKEY_NS = 30_000 * _MS
"""An IKE_SA that is there so long after it was to be rekeyed is so again."""
_PLACES_ENOUGH = 2
"""A ticket that so many can open is good until its helper comes by itself."""


class Holding(msgspec.Struct, gc=False):
    """One client, as of its last question."""

    about: PinholeKeepalive
    source: Endpoint
    destination: Endpoint
    keys: tuple[bytes, ...]
    """Names of those that its ticket is sealed with."""
    change: int
    """The last one that its ticket has seen."""
    first_change: int
    """The same of the first ticket of this IKE_SA."""
    rekeyed_ns: int | None = None


class TicketHolders:
    """Each for as long as it is ours."""

    def __init__(self, replicator: Replicator) -> None:
        self._replicator = replicator
        self._holders: dict[ClientId, Holding] = {}
        self._change = 0
        """Counts the changes of who can open tickets."""
        self._revocation = 0
        """The last of them in which somebody must not."""
        self._unlooked: deque[ClientId] = deque()
        self._has_told = False
        """Anybody, since all were last begun with."""
        self._repeated = 0
        self._due_ns: int | None = None

    def fetched(
        self,
        client: ClientId,
        about: PinholeKeepalive,
        *,
        source: Endpoint,
        destination: Endpoint,
        keys: tuple[bytes, ...],
    ) -> None:
        """A client got its answer: a ticket that is sealed with these keys, or none."""
        holding = Holding(about, source, destination, keys, self._change, self._change)
        known = self._holders.get(client)
        if known is not None and known.about.spis == about.spis:
            holding.first_change, holding.rekeyed_ns = known.first_change, known.rekeyed_ns
        self._holders[client] = holding

    def take_rekey(self, client: ClientId, *, now_ns: int) -> bool:
        """True if a revoked gateway may have the IKE_SA of a client that has just fetched, and it is time to
        replace that."""
        holding = self._holders[client]
        if holding.first_change >= self._revocation:
            return False
        if holding.rekeyed_ns is not None and now_ns - holding.rekeyed_ns < _REKEY_NS:
            return False
        holding.rekeyed_ns = now_ns
        return True

    def changed(self, *, is_revocation: bool = False, now_ns: int) -> None:
        """Another gateway can open tickets from now on, or one must not."""
        self._change += 1
        if is_revocation:
            self._revocation = self._change
        self._unlooked.clear()
        self._repeated = 0
        self._due_ns = now_ns

    def take_outdated(self, keys: Collection[bytes], *, now_ns: int) -> Iterator[tuple[ClientId, Holding]]:
        """Who is to be told now.

        Args:
            keys: names of those that tickets are sealed with by now.
        """
        if self._due_ns is None or now_ns < self._due_ns:
            return
        if not self._unlooked:
            self._unlooked.extend(self._holders)
            self._has_told = False
        told = 0
        for _ in range(min(_LOOKED_AT_AT_ONCE, len(self._unlooked))):
            client = self._unlooked.popleft()
            holding = self._holders.get(client)
            if holding is not None and self._is_outdated(holding, keys):
                self._has_told = True
                yield client, holding
                told += 1
                if told == _TOLD_AT_ONCE:
                    break
        if self._unlooked:
            self._due_ns = now_ns + _TOLD_EVERY_NS
        elif self._has_told and self._repeated < len(_AGAIN_NS):
            self._due_ns = now_ns + _AGAIN_NS[self._repeated]
            self._repeated += 1
        else:
            self._due_ns = None

    def next_deadline_ns(self) -> int | None:
        return self._due_ns

    def forget_gone(self) -> None:
        """Called about each second. Looks at some, and at the others next time."""
        for client in tuple(islice(self._holders, _LOOKED_AT_AT_ONCE)):
            holding = self._holders.pop(client)
            if client in self._replicator:
                self._holders[client] = holding

    def _is_outdated(self, holding: Holding, keys: Collection[bytes]) -> bool:
        if holding.change == self._change:
            return False
        places = sum(name in keys for name in holding.keys)
        return holding.change < self._revocation or places < min(len(keys), _PLACES_ENOUGH)
