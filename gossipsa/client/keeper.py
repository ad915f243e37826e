"""Open doors and tickets of all connections, as one. No IO."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from gossipsa.client.connection import Connection
from gossipsa.client.datagram import AgentDatagram
from gossipsa.client.pinhole_keeper import PinholeKeeper, StandbyList
from gossipsa.client.ticket_keeper import TicketKeeper, TicketView
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey


class Keeper:
    """All that the helper knows and decides.

    Args:
        entropy: for the helper's key, and for nonces.

    Attributes:
        tickets: wants keys: see `TicketKeeper.without_key`.
    """

    def __init__(self, *, entropy: Callable[[int], bytes]) -> None:
        key = SigningKey.from_seed(entropy(SIGNING_KEY_BYTES))
        self.tickets = TicketKeeper(key=key, entropy=entropy)
        self._pinholes = PinholeKeeper(tickets=self.tickets.knocks)

    def name(self, gateways: Iterable[IpAddress]) -> None:
        """The user named these, besides those that gateways tell."""
        self._pinholes.named = tuple(gateways)

    def see(self, connections: Iterable[Connection]) -> None:
        """These are all connections that there are now."""
        connections = tuple(connections)
        self.tickets.see(connections)
        self._pinholes.see(connections)

    def hear(self, source: Endpoint, data: bytes, *, now_ns: int) -> bool:
        """True if there may be something to send, or to tell the user."""
        return self._pinholes.hear(source, data) or self.tickets.hear(source, data, now_ns=now_ns)

    def take_due(self, now_ns: int) -> Iterator[AgentDatagram]:
        """What is to be sent now."""
        yield from self.tickets.take_due(now_ns)
        yield from self._pinholes.take_due(now_ns)

    def retry(self, unsent: AgentDatagram, *, now_ns: int) -> None:
        """There was no way to send this."""
        self.tickets.retry(unsent, now_ns=now_ns)
        self._pinholes.retry(unsent, now_ns=now_ns)

    def next_deadline_ns(self) -> int | None:
        """When something is to be sent next."""
        deadlines = (self.tickets.next_deadline_ns(), self._pinholes.next_deadline_ns())
        return min((each for each in deadlines if each is not None), default=None)

    def outlook(self) -> Iterator[tuple[Connection, tuple[IpAddress, ...], StandbyList, TicketView]]:
        """Each connection, the gateways that can reach it, what its own says of that, and its ticket."""
        for connection, others, answer in self._pinholes.doors():
            yield connection, others, answer, self.tickets.view(connection)
