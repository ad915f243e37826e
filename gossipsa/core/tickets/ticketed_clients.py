"""Tracks which of our clients have tickets, and which of them must fetch a new one now.

Client agents fetch every 20 s. That is too slow if a ticket's standbys have restarted and can no longer
decrypt it, or if one was revoked and still can. Those agents are prompted in batches, and again if they do
not fetch.

A revoked gateway may already have the ticket, and with it the keys of the IKE_SA. The IKE_SA is therefore
rekeyed, but only when the agent fetches: a sleeping client would not answer, and the IKE daemon would delete
its IKE_SA.
"""

from collections import deque
from collections.abc import Collection, Iterator
from itertools import islice

import msgspec

from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import ClientId, Endpoint

_MS = 1_000_000
_PROMPT_BATCH = 10
_PROMPT_INTERVAL_NS = 50 * _MS
"""200 prompts a second, so that the resulting fetches leave room for the other agents' messages."""
_SCAN_BATCH = 1_024
_AGAIN_NS = (1_000 * _MS, 2_000 * _MS, 4_000 * _MS)
"""Delays between the rounds of prompts to agents that have not fetched."""
_REKEY_NS = 30_000 * _MS
"""An IKE_SA that still exists this long after its rekey was requested is rekeyed again."""
_STANDBYS_ENOUGH = 2
"""A ticket that this many standbys can decrypt is good until the agent's next regular fetch."""


class LastFetch(msgspec.Struct, gc=False):
    """A client's ticket as of its agent's last fetch."""

    about: PinholeKeepalive
    source: Endpoint
    destination: Endpoint
    keys: tuple[bytes, ...]
    """The names of the keys with which the ticket is encrypted."""
    change: int
    """The change counter when the ticket was issued."""
    first_change: int
    """The change counter when the first ticket for this IKE_SA was issued."""
    rekeyed_ns: int | None = None


class TicketedClients:
    """Remembers each client's last fetch for as long as we own the client."""

    def __init__(self, replicator: Replicator) -> None:
        self._replicator = replicator
        self._fetches: dict[ClientId, LastFetch] = {}
        self._change = 0
        """Counts the changes to the set of gateways that can decrypt our tickets."""
        self._revocation = 0
        """The change counter at the last revocation."""
        self._unscanned: deque[ClientId] = deque()
        self._has_prompted = False
        """True if any agent was prompted in the current round."""
        self._repeated = 0
        self._due_ns: int | None = None

    def clients(self) -> tuple[ClientId, ...]:
        """The clients that have fetched a ticket, including some that have left since."""
        return tuple(self._fetches)

    def fetched(
        self,
        client: ClientId,
        about: PinholeKeepalive,
        *,
        source: Endpoint,
        destination: Endpoint,
        keys: tuple[bytes, ...],
    ) -> None:
        """Record a fetch. `keys` names the ticket's keys, and is empty if no ticket was issued."""
        fetch = LastFetch(about, source, destination, keys, self._change, self._change)
        known = self._fetches.get(client)
        if known is not None and known.about.spis == about.spis:
            fetch.first_change, fetch.rekeyed_ns = known.first_change, known.rekeyed_ns
        self._fetches[client] = fetch

    def is_rekey_due(self, client: ClientId, *, now_ns: int) -> bool:
        """True if a client that has just fetched is due for an IKE_SA rekey because of a revocation."""
        fetch = self._fetches[client]
        is_recent = fetch.rekeyed_ns is not None and now_ns - fetch.rekeyed_ns < _REKEY_NS
        return fetch.first_change < self._revocation and not is_recent

    def take_rekey(self, client: ClientId, *, now_ns: int) -> bool:
        """Like `is_rekey_due`, and note that the rekey is requested."""
        if is_due := self.is_rekey_due(client, now_ns=now_ns):
            self._fetches[client].rekeyed_ns = now_ns
        return is_due

    def changed(self, *, is_revocation: bool = False, now_ns: int) -> None:
        """Start a round of prompts, because a gateway has provided its first key or has been revoked."""
        self._change += 1
        if is_revocation:
            self._revocation = self._change
        self._unscanned.clear()
        self._repeated = 0
        self._due_ns = now_ns

    def take_outdated(self, keys: Collection[bytes], *, now_ns: int) -> Iterator[tuple[ClientId, LastFetch]]:
        """Yield the clients whose agents are to be prompted now.

        Args:
            keys: the names of the keys with which tickets are currently encrypted.
        """
        if self._due_ns is None or now_ns < self._due_ns:
            return
        if not self._unscanned:
            self._unscanned.extend(self._fetches)
            self._has_prompted = False
        told = 0
        for _ in range(min(_SCAN_BATCH, len(self._unscanned))):
            client = self._unscanned.popleft()
            fetch = self._fetches.get(client)
            if fetch is not None and self._is_outdated(fetch, keys):
                self._has_prompted = True
                yield client, fetch
                told += 1
                if told == _PROMPT_BATCH:
                    break
        if self._unscanned:
            self._due_ns = now_ns + _PROMPT_INTERVAL_NS
        elif self._has_prompted and self._repeated < len(_AGAIN_NS):
            self._due_ns = now_ns + _AGAIN_NS[self._repeated]
            self._repeated += 1
        else:
            self._due_ns = None

    def next_deadline_ns(self) -> int | None:
        return self._due_ns

    def forget_gone(self) -> None:
        """Forget clients that we no longer own, one batch per call. Call once a second."""
        for client in tuple(islice(self._fetches, _SCAN_BATCH)):
            fetch = self._fetches.pop(client)
            if client in self._replicator:
                self._fetches[client] = fetch

    def _is_outdated(self, fetch: LastFetch, keys: Collection[bytes]) -> bool:
        if fetch.change == self._change:
            return False
        places = sum(name in keys for name in fetch.keys)
        return fetch.change < self._revocation or places < min(len(keys), _STANDBYS_ENOUGH)
