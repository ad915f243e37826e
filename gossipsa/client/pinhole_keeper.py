"""Whom to knock at, and when. No IO.

Knocking at the gateway that serves a connection asks it which others would take the connection over. Knocking
at those opens the door: what they send gets in from then on, for as long as the NAT remembers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from functools import lru_cache

from gossipsa.client.connection import Connection
from gossipsa.client.datagram import RETRY_NS, AgentDatagram
from gossipsa.core.model.pinhole_datagrams import decode_answer, encode_knock
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSpis

_S = 1_000_000_000
KNOCK_INTERVAL_NS = 20 * _S
"""NATs forget a way after 30 s and more without a packet."""
_ASK_INTERVAL_NS = 60 * _S
"""A gateway of which it is known who would take over."""
_ASK_AGAIN_NS = 5 * _S
"""One that has named nobody yet: it finds others within seconds after the connection is up."""
_SILENT_AFTER = 3
"""Questions without an answer: the gateway has an older release, or none of gossipsa."""
_ASK_SOON = 12
"""So often at most."""


class StandbyList(StrEnum):
    """Of a gateway that was asked which others would take over."""

    AWAITED = "awaited"
    GIVEN = "given"
    NONE = "none"


class _Kept:
    """What is known of one connection."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.told: tuple[IpAddress, ...] | None = None
        """By its gateway; None if that has not answered yet."""
        self.asked = 0
        self.ask_ns = 0
        self.knocked: dict[Endpoint, tuple[int, bytes]] = {}
        """When it is time to knock again, and what was said last."""

    @property
    def named(self) -> bool:
        return bool(self.told)


_encoded = lru_cache(maxsize=4096)(encode_knock)
"""A branch router may have many connections, and looks at all of them again and again."""


def _no_tickets(_: Connection) -> Mapping[IpAddress, bytes]:
    return {}


class PinholeKeeper:
    """Keeps ways open for all connections.

    Attributes:
        named: gateways that the user named, besides those that gateways tell.

    Args:
        tickets: gateways at which a connection has a ticket, and what is said there in place of a knock.
    """

    def __init__(
        self,
        *,
        named: Iterable[IpAddress] = (),
        tickets: Callable[[Connection], Mapping[IpAddress, bytes]] = _no_tickets,
    ) -> None:
        self.named = tuple(named)
        self._tickets = tickets
        self._kept: dict[IkeSpis, _Kept] = {}

    def see(self, connections: Iterable[Connection]) -> None:
        """These are all connections that there are now."""
        now = {connection.knock.spis: connection for connection in connections}
        # A rekey gives an IKE_SA new SPIs, and the name stays.
        rekeyed = {kept.connection.name: kept for spis, kept in self._kept.items() if spis not in now}
        before, self._kept = self._kept, {}
        for spis, connection in now.items():
            kept = before.get(spis) or rekeyed.pop(connection.name, None) or _Kept(connection)
            known = kept.connection
            if (known.gateway, known.local) != (connection.gateway, connection.local):
                # Another gateway has others beside it; from another network all ways begin anew.
                kept.ask_ns = kept.asked = 0
            if known.local != connection.local or known.knock.spis != connection.knock.spis:
                kept.knocked = {}
            kept.connection = connection
            self._kept[spis] = kept

    def hear(self, source: Endpoint, data: bytes) -> bool:
        """True if a gateway told us others than before. What nobody asked for is nothing."""
        answer = decode_answer(data)
        kept = self._kept.get(answer[0].spis) if answer is not None else None
        if answer is None or kept is None or source != kept.connection.gateway or not kept.asked:
            return False
        before, kept.told = kept.told, tuple(filter(may_be_gateway, answer[1]))
        return kept.told != before

    def take_due(self, now_ns: int) -> Iterator[AgentDatagram]:
        """What is to be sent now."""
        for kept in self._kept.values():
            connection = kept.connection
            if now_ns >= kept.ask_ns:
                kept.asked += 1
                is_soon = not kept.named and kept.asked < _ASK_SOON
                kept.ask_ns = now_ns + (_ASK_AGAIN_NS if is_soon else _ASK_INTERVAL_NS)
                yield AgentDatagram(connection.local, connection.gateway, _encoded(connection.knock))
            for door, data, due_ns in self._knocks(kept):
                if now_ns >= due_ns:
                    kept.knocked[door] = now_ns + KNOCK_INTERVAL_NS, data
                    yield AgentDatagram(connection.local, door, data)

    def retry(self, unsent: AgentDatagram, *, now_ns: int) -> None:
        """There was no way to send this."""
        for kept in self._kept.values():
            if kept.knocked.get(unsent.destination, (0, b""))[1] == unsent.data:
                kept.knocked[unsent.destination] = now_ns + RETRY_NS, unsent.data

    def next_deadline_ns(self) -> int | None:
        """When something is to be sent next."""
        deadlines = [kept.ask_ns for kept in self._kept.values()]
        for kept in self._kept.values():
            deadlines += [due_ns for _, _, due_ns in self._knocks(kept)]
        return min(deadlines, default=None)

    def doors(self) -> Iterator[tuple[Connection, tuple[IpAddress, ...], StandbyList]]:
        """Each connection, from where it can be reached besides, and what its gateway says to that."""
        for kept in self._kept.values():
            if kept.told is not None:
                answer = StandbyList.GIVEN
            else:
                answer = StandbyList.AWAITED if kept.asked < _SILENT_AFTER else StandbyList.NONE
            yield kept.connection, self._gateways(kept), answer

    def _knocks(self, kept: _Kept) -> Iterator[tuple[Endpoint, bytes, int]]:
        """Where to knock for a connection, what to say, and when."""
        connection = kept.connection
        tickets = self._tickets(connection)
        plain = _encoded(connection.knock)
        for address in self._gateways(kept):
            door = Endpoint(address, connection.gateway.port)
            data = tickets.get(address, plain)
            due_ns, said = kept.knocked.get(door, (0, b""))
            # News is told at once.
            yield door, data, due_ns if data == said else 0

    def _gateways(self, kept: _Kept) -> tuple[IpAddress, ...]:
        own = kept.connection.gateway.address
        found = dict.fromkeys((*(kept.told or ()), *self._tickets(kept.connection), *self.named))
        return tuple(each for each in found if each != own and each.version == own.version)


def may_be_gateway(address: IpAddress) -> bool:
    """False for addresses at which nobody but this host, or everybody, would be knocked at."""
    return not (
        address.is_loopback
        or address.is_multicast
        or address.is_unspecified
        or address.is_link_local
        or (address.version == 4 and address.is_reserved)
    )
