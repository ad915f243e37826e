"""Combines the NAT pinhole and ticket logic for all connections. Does no IO."""

from collections.abc import Callable, Iterable, Iterator

from gossipsa.agent.connection import Connection
from gossipsa.agent.datagram import AgentDatagram
from gossipsa.agent.pinhole_keeper import PinholeKeeper, StandbyList
from gossipsa.agent.ticket_keeper import TicketKeeper, TicketView
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey


class Keeper:
    """The client agent's state and decisions.

    Args:
        entropy: source of the agent's signing key and of nonces.

    Attributes:
        tickets: the caller must supply its channel keys. See `TicketKeeper.without_key`.
    """

    def __init__(self, *, entropy: Callable[[int], bytes]) -> None:
        key = SigningKey.from_seed(entropy(SIGNING_KEY_BYTES))
        self.tickets = TicketKeeper(key=key, entropy=entropy)
        self._pinholes = PinholeKeeper(tickets=self.tickets.keepalives)

    def name(self, gateways: Iterable[IpAddress]) -> None:
        """Set the configured gateways, which are used in addition to the standbys that gateways report."""
        self._pinholes.named = tuple(gateways)

    def see(self, connections: Iterable[Connection]) -> None:
        """Replace the set of current connections."""
        connections = tuple(connections)
        self.tickets.see(connections)
        self._pinholes.see(connections)

    def hear(self, source: Endpoint, data: bytes, *, now_ns: int) -> bool:
        """Process a received packet. Return True if there may be something new to send or report."""
        return self._pinholes.hear(source, data) or self.tickets.hear(source, data, now_ns=now_ns)

    def take_due(self, now_ns: int) -> Iterator[AgentDatagram]:
        """Yield the packets that are due."""
        yield from self.tickets.take_due(now_ns)
        yield from self._pinholes.take_due(now_ns)

    def retry(self, unsent: AgentDatagram, *, now_ns: int) -> None:
        """Schedule a retry for a packet that could not be sent."""
        self.tickets.retry(unsent, now_ns=now_ns)
        self._pinholes.retry(unsent, now_ns=now_ns)

    def next_deadline_ns(self) -> int | None:
        """Return when the next packet is due."""
        deadlines = (self.tickets.next_deadline_ns(), self._pinholes.next_deadline_ns())
        return min((each for each in deadlines if each is not None), default=None)

    def outlook(self) -> Iterator[tuple[Connection, tuple[IpAddress, ...], StandbyList, TicketView]]:
        """Yield each connection with its pinhole targets, its gateway's standby list and its ticket
        status."""
        for connection, others, answer in self._pinholes.pinholes():
            yield connection, others, answer, self.tickets.view(connection)
