"""Decides which traffic needs a guard because it can reach this gateway while its client's SAs are absent.

A service address attracts the traffic of all its clients at once. Their SAs arrive in batches, and some may
never arrive. No IO.
"""

import math
from collections.abc import Callable, Iterable

from gossipsa.backends.guards.traffic import ClientTraffic, Match
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.identifiers import ClientId, IpAddress

CLIENT_LINGER_S = 300.0
"""How long a guard outlasts its client's departure or record."""
ADDRESS_LINGER_S = 30.0
"""How long an address may still attract traffic after it has left."""


class AbsentClients:
    """The traffic of known clients, and the service addresses that attract it.

    Args:
        is_owned: tells whether this gateway owns a client now.
    """

    def __init__(self, is_owned: Callable[[ClientId], bool]) -> None:
        self._is_owned = is_owned
        self._served: dict[ClientId, ClientTraffic] = {}
        self._absent: dict[ClientId, ClientTraffic] = {}
        self._by_match: dict[Match, tuple[ClientId, ...]] = {}
        """The served clients, by each part of their traffic."""
        self._at: dict[Prefix | None, dict[ClientId, ClientTraffic]] = {}
        """The absent clients by gateway address. Those with outer traffic are also under None."""
        self._attracts_until_s: dict[Prefix, float] = {}
        self._departed_s: dict[ClientId, float] = {}
        self._unknown_since_s: dict[ClientId, float] = {}

    def __len__(self) -> int:
        return len(self._absent) + len(self._served)

    def __contains__(self, client: ClientId) -> bool:
        return client in self._absent or client in self._served

    def note(self, client: ClientId, traffic: ClientTraffic, *, is_served: bool) -> bool:
        """Record a client's traffic. Returns True if the guards may have to change."""
        table = self._served if is_served else self._absent
        if table.get(client) == traffic:
            return False
        self._forget(client)
        table[client] = traffic
        if is_served:
            for match in {*traffic.inner, *traffic.outer}:
                self._by_match[match] = (*self._by_match.get(match, ()), client)
        else:
            for key in (traffic.gateway, None) if traffic.outer else (traffic.gateway,):
                self._at.setdefault(key, {})[client] = traffic
        return is_served or bool(traffic.outer) or traffic.gateway in self._attracts_until_s

    def _forget(self, client: ClientId) -> None:
        if traffic := self._served.pop(client, None):
            for match in {*traffic.inner, *traffic.outer}:
                if others := tuple(each for each in self._by_match.pop(match) if each != client):
                    self._by_match[match] = others
        if traffic := self._absent.pop(client, None):
            for key in (traffic.gateway, None):
                self._at.get(key, {}).pop(client, None)

    def served(self) -> tuple[ClientId, ...]:
        return tuple(self._served)

    def forget_ended(self, served: Iterable[ClientId]) -> None:
        """Forget those of the served clients that this gateway no longer owns."""
        for client in served:
            if client in self._served and not self._is_owned(client):
                self._forget(client)

    def departs(self, client: ClientId, traffic: ClientTraffic, *, now_s: float) -> None:
        """Record that a client's SAs are being removed from this gateway."""
        self.note(client, traffic, is_served=False)
        self._departed_s[client] = now_s

    def holds(self, address: Prefix) -> bool:
        return self._attracts_until_s.get(address) == math.inf

    def address_arrives(self, address: Prefix) -> None:
        self._attracts_until_s[address] = math.inf

    def address_left(self, address: Prefix, *, now_s: float) -> None:
        if self.holds(address):
            self._attracts_until_s[address] = now_s + ADDRESS_LINGER_S

    def expire(self, copies: Iterable[ClientId], *, now_s: float) -> None:
        """Forget what has lingered long enough. `copies` are the clients of which this gateway has a copy."""
        self._attracts_until_s = {each: s for each, s in self._attracts_until_s.items() if now_s < s}
        self._departed_s = {each: s for each, s in self._departed_s.items() if now_s < s + CLIENT_LINGER_S}
        self._unknown_since_s = {
            client: self._unknown_since_s.get(client, now_s)
            for client in self._absent.keys() - copies
            if not self._is_owned(client)
        }
        for client, since_s in self._unknown_since_s.items():
            if now_s >= since_s + CLIENT_LINGER_S:
                self._forget(client)

    def exposed(self) -> tuple[dict[Match, IpAddress], set[Match]]:
        """Return the inner traffic to guard, with each client's outer address, and the outer traffic.

        The traffic of served clients is left out: their policies may need a mark or an interface that a
        packet gets only after a guard has dropped it.
        """
        inner: dict[Match, IpAddress] = {}
        outer: set[Match] = set()
        for address in self._attracts_until_s:
            for traffic in self._at.get(address, {}).values():
                for match in traffic.inner:
                    inner[match] = traffic.peer
        for client, traffic in self._at.get(None, {}).items():
            if traffic.gateway in self._attracts_until_s or client in self._departed_s:
                outer.update(traffic.outer)
            else:
                # A standby sends nothing from the address, so these guards can precede the failover.
                outer.update(match for match in traffic.outer if match.source == traffic.gateway)
        for match in self._by_match.keys() & inner.keys() | self._by_match.keys() & outer:
            for traffic in (self._served[each] for each in self._by_match[match] if self._is_owned(each)):
                if match in traffic.inner:
                    inner.pop(match, None)
                if match in traffic.outer:
                    outer.discard(match)
        return inner, outer

    def served_outer(self) -> set[Match]:
        """Return the outer traffic of the served clients."""
        return {match for traffic in self._served.values() for match in traffic.outer}
