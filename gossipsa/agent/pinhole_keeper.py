"""Schedules the client agent's pinhole keepalives (`keepalive` in the code). No IO.

The gateway that serves a connection answers a keepalive with the addresses of the connection's standbys. A
keepalive to a standby opens a pinhole in the client's NAT, through which that standby can send a redirect.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import StrEnum
from functools import lru_cache

from gossipsa.agent.connection import Connection
from gossipsa.agent.datagram import RETRY_NS, AgentDatagram
from gossipsa.core.model.pinhole_datagrams import decode_answer, encode_keepalive
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSpis

_S = 1_000_000_000
KEEPALIVE_INTERVAL_NS = 20 * _S
"""A NAT may drop a mapping after as little as 30 s without a packet."""
_ASK_INTERVAL_NS = 60 * _S
"""How often a gateway is asked again once it has listed standbys."""
_ASK_AGAIN_NS = 5 * _S
"""The interval while no standby is listed. A gateway chooses them within seconds of a new connection."""
_SILENT_AFTER = 3
"""After this many unanswered requests, the gateway is assumed to run no gossipsa."""
_ASK_SOON = 12
"""The number of requests after which the short interval ends."""


class StandbyList(StrEnum):
    """Whether a gateway has answered the request for its standbys."""

    AWAITED = "awaited"
    GIVEN = "given"
    NONE = "none"


class _Kept:
    """The keepalive state of one connection."""

    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.told: tuple[IpAddress, ...] | None = None
        """The standbys that the gateway listed; None until it answers."""
        self.asked = 0
        self.ask_ns = 0
        self.keepalives: dict[Endpoint, tuple[int, bytes]] = {}
        """For each standby: when the next keepalive is due, and the last payload."""

    @property
    def named(self) -> bool:
        return bool(self.told)


_encoded = lru_cache(maxsize=4096)(encode_keepalive)
"""Cached, because a branch router may have many connections, and each pass encodes all their keepalives."""


def _no_tickets(_: Connection) -> Mapping[IpAddress, bytes]:
    return {}


class PinholeKeeper:
    """Keeps NAT pinholes open to the standbys of all connections.

    Attributes:
        named: gateways from client.toml, used in addition to the listed standbys.

    Args:
        tickets: returns the gateways for which a connection has a ticket, each with the datagram that
            replaces the plain keepalive.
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
        """Replace the set of connections, keeping the state of those that still exist."""
        now = {connection.keepalive.spis: connection for connection in connections}
        # A rekey gives an IKE_SA new SPIs, and the name stays.
        rekeyed = {kept.connection.name: kept for spis, kept in self._kept.items() if spis not in now}
        before, self._kept = self._kept, {}
        for spis, connection in now.items():
            kept = before.get(spis) or rekeyed.pop(connection.name, None) or _Kept(connection)
            known = kept.connection
            if (known.gateway, known.local) != (connection.gateway, connection.local):
                # Ask again at once: a new gateway has other standbys, and a new network has no pinholes.
                kept.ask_ns = kept.asked = 0
            if known.local != connection.local or known.keepalive.spis != connection.keepalive.spis:
                kept.keepalives = {}
            kept.connection = connection
            self._kept[spis] = kept

    def hear(self, source: Endpoint, data: bytes) -> bool:
        """Process a gateway's answer, unless it is unsolicited. Returns True if the standbys changed."""
        answer = decode_answer(data)
        kept = self._kept.get(answer[0].spis) if answer is not None else None
        if answer is None or kept is None or source != kept.connection.gateway or not kept.asked:
            return False
        before, kept.told = kept.told, tuple(filter(may_be_gateway, answer[1]))
        return kept.told != before

    def take_due(self, now_ns: int) -> Iterator[AgentDatagram]:
        """Yield the datagrams that are due, and schedule the next ones."""
        for kept in self._kept.values():
            connection = kept.connection
            if now_ns >= kept.ask_ns:
                kept.asked += 1
                is_soon = not kept.named and kept.asked < _ASK_SOON
                kept.ask_ns = now_ns + (_ASK_AGAIN_NS if is_soon else _ASK_INTERVAL_NS)
                yield AgentDatagram(connection.local, connection.gateway, _encoded(connection.keepalive))
            for pinhole, data, due_ns in self._keepalives(kept):
                if now_ns >= due_ns:
                    kept.keepalives[pinhole] = now_ns + KEEPALIVE_INTERVAL_NS, data
                    yield AgentDatagram(connection.local, pinhole, data)

    def retry(self, unsent: AgentDatagram, *, now_ns: int) -> None:
        """Schedule an early retry of a keepalive that could not be sent."""
        for kept in self._kept.values():
            if kept.keepalives.get(unsent.destination, (0, b""))[1] == unsent.data:
                kept.keepalives[unsent.destination] = now_ns + RETRY_NS, unsent.data

    def next_deadline_ns(self) -> int | None:
        """When the next datagram is due; None without connections."""
        deadlines = [kept.ask_ns for kept in self._kept.values()]
        for kept in self._kept.values():
            deadlines += [due_ns for _, _, due_ns in self._keepalives(kept)]
        return min(deadlines, default=None)

    def pinholes(self) -> Iterator[tuple[Connection, tuple[IpAddress, ...], StandbyList]]:
        """Yield each connection, the addresses of its pinholes, and whether its gateway has answered."""
        for kept in self._kept.values():
            if kept.told is not None:
                answer = StandbyList.GIVEN
            else:
                answer = StandbyList.AWAITED if kept.asked < _SILENT_AFTER else StandbyList.NONE
            yield kept.connection, self._gateways(kept), answer

    def _keepalives(self, kept: _Kept) -> Iterator[tuple[Endpoint, bytes, int]]:
        """Yield the destination, payload and due time of each keepalive of a connection."""
        connection = kept.connection
        tickets = self._tickets(connection)
        plain = _encoded(connection.keepalive)
        for address in self._gateways(kept):
            pinhole = Endpoint(address, connection.gateway.port)
            data = tickets.get(address, plain)
            due_ns, said = kept.keepalives.get(pinhole, (0, b""))
            # A changed payload is sent at once.
            yield pinhole, data, due_ns if data == said else 0

    def _gateways(self, kept: _Kept) -> tuple[IpAddress, ...]:
        own = kept.connection.gateway.address
        found = dict.fromkeys((*(kept.told or ()), *self._tickets(kept.connection), *self.named))
        return tuple(each for each in found if each != own and each.version == own.version)


def may_be_gateway(address: IpAddress) -> bool:
    """False for loopback, multicast and other addresses that cannot be a gateway's."""
    return not (
        address.is_loopback
        or address.is_multicast
        or address.is_unspecified
        or address.is_link_local
        or (address.version == 4 and address.is_reserved)
    )
