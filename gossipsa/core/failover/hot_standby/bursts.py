"""Sends the prepared redirects of armed clients, as fast as their responses are read."""

from collections import OrderedDict, deque
from collections.abc import Iterable

from gossipsa.core.failover.hot_standby.arming import Armed, Stage
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.identifiers import ClientId, Endpoint

_IN_FLIGHT_PER_SLOT = 4
"""With the default of 64 slots, the responses in flight fit into a socket's receive buffer."""
_WORK_NS = 4_000_000
"""How long each request in flight may delay the others, in the queues of a slow gateway."""


class Burst(FailoverComponent):
    """Sends each request once. A client that needs more is left to a takeover of its own.

    Responses arrive roughly in the order of the requests. So a response is soon overdue if a later request
    has been answered. Until then, it may only be queued behind the others.

    Attributes:
        answered: clients that have confirmed their redirect. The caller takes them.
        left: clients that the burst has given up. The caller takes them; a late response counts until then.
    """

    def __init__(self, shared: FailoverDependencies, *, pinholes: NatPinholes) -> None:
        super().__init__(shared)
        self._pinholes = pinholes
        self._in_flight_max = _IN_FLIGHT_PER_SLOT * self._settings.installs_at_once_max
        self._queue: deque[Armed] = deque()
        self._in_flight: OrderedDict[ClientId, int] = OrderedDict()
        """When each unanswered request was sent, earliest first."""
        self._answered_sent_ns = self._heard_ns = 0
        """When the latest of the answered requests was sent, and answered."""
        self.answered: list[Armed] = []
        self.left: list[ClientId] = []

    @property
    def is_busy(self) -> bool:
        """True until only a few responses are missing."""
        return bool(self._queue) or len(self._in_flight) > self._settings.installs_at_once_max

    def add(self, clients: Iterable[Armed]) -> None:
        if not self._in_flight:
            self._answered_sent_ns = self._heard_ns = 0
        self._queue.extend(clients)

    def cancel(self, clients: Iterable[Armed]) -> None:
        cancelled = set(clients)
        self._queue = deque(armed for armed in self._queue if armed not in cancelled)

    def awaits(self, client: ClientId) -> bool:
        return client in self._in_flight

    def forget(self, client: ClientId, now_ns: int) -> int:
        """Stop awaiting a client's response, and return when it would be overdue."""
        sent_ns = self._in_flight.pop(client, None)
        return now_ns if sent_ns is None else sent_ns + self._settings.redirect_retransmit_ns[0]

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if self._queue and len(self._in_flight) < self._in_flight_max:
            return now_ns
        return self._overdue_ns() if self._in_flight else None

    def _overdue_ns(self) -> int:
        """When the oldest request is given up."""
        sent_ns, wait_ns = next(iter(self._in_flight.values())), self._settings.redirect_retransmit_ns[0]
        if sent_ns < self._answered_sent_ns:
            return sent_ns + wait_ns
        took_ns = self._heard_ns - self._answered_sent_ns
        return max(sent_ns, self._heard_ns) + max(wait_ns, 2 * took_ns, len(self._in_flight) * _WORK_NS)

    def send(self, now_ns: int) -> None:
        """Give up the overdue clients, and send as many requests as there is room for."""
        while self._in_flight and self._overdue_ns() <= now_ns:
            self.left.append(self._in_flight.popitem(last=False)[0])
        for _ in range(min(len(self._queue), self._in_flight_max - len(self._in_flight))):
            armed = self._queue.popleft()
            if armed.stage is not Stage.GROUPED:
                continue
            if self._pinholes.of(armed.record.client, now_ns=now_ns) or self._collides(armed):
                self.left.append(armed.record.client)
            else:
                self.send_request(armed, now_ns)

    def send_request(self, armed: Armed, now_ns: int) -> None:
        """Send the request, or first the path test if it comes from a service address."""
        assert armed.exchange is not None
        redirect, request = armed.exchange
        tests = redirect.path_tests()
        self._outbox.effects += (request,) if tests is None else redirect.as_effects(tests)
        armed.stage = Stage.REDIRECTED
        self._in_flight[request.client] = now_ns
        self._in_flight.move_to_end(request.client)

    def hear(self, armed: Armed, data: bytes, source: Endpoint, now_ns: int) -> None:
        """Handle a response on the IKE_SA of a client that was redirected."""
        assert armed.exchange is not None
        redirect, request = armed.exchange
        if redirect.hear(data):
            if (sent_ns := self._in_flight.pop(request.client, -1)) >= self._answered_sent_ns:
                self._answered_sent_ns, self._heard_ns = sent_ns, now_ns
            if source == request.destination:
                armed.stage = Stage.ANSWERED
                self.answered.append(armed)
            else:
                self.left.append(request.client)

    def _collides(self, armed: Armed) -> bool:
        return any(self._contexts.has_inbound_spi(child.inbound_spi) for child in armed.state.children)
