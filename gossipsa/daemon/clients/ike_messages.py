"""IKE traffic that bypasses the IKE daemon: outgoing redirects, clients' responses, pinhole keepalives."""

import errno
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass

import msgspec
import trio

from gossipsa.backends.batches import batches
from gossipsa.backends.kernel.backend import IkeDatagram, Kernel
from gossipsa.core.addresses.probes import Leg, is_address_probe
from gossipsa.core.failover.state.redirect import SendRedirect
from gossipsa.core.model.effects import Report, SendIke
from gossipsa.core.model.inputs import (
    AddressProbeReceived,
    HeardOfTicket,
    IkeReceived,
    Input,
    Observed,
    PinholeKeepaliveReceived,
    ProbesHindered,
)
from gossipsa.core.model.pinhole_datagrams import decode_keepalive
from gossipsa.core.model.ticket_datagrams import peek_datagram
from gossipsa.daemon.clock import NS_PER_S, monotonic_ns
from gossipsa.daemon.gathered_inputs import gather
from gossipsa.daemon.metrics.counts import Count, Counts
from gossipsa.daemon.transport.send_failures import QUEUE_FULL, describe
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import decode_header
from gossipsa.ikev2.registry import ExchangeType

_WAITING_MAX = 8192
_HANDSHAKES = frozenset({ExchangeType.IKE_SA_INIT, ExchangeType.IKE_AUTH, ExchangeType.IKE_INTERMEDIATE})


KEEPALIVES_A_SECOND_MAX = 1_000
"""The rate limit for pinhole keepalives and ticket datagrams; the excess is dropped on receipt. It is
enough for 8,000 own clients and twice as many copies.
"""
_PROBES_A_SECOND_MAX, _PROBES_A_SOURCE_MAX = 2_000, 600
"""The limits for address probes. Each of three gateways sends two in 2 s for each of 256 addresses."""


@dataclass(slots=True)
class _Redirect:
    sent: Report
    has_failed: bool = False


class IkeMessages:
    """Passes IKE messages between the core and the kernel backend.

    Args:
        report: writes an event to the log.
        tell: passes an input to the core; may block.
        hear: is shown each IKE message that the core gets.
        refused: is given the local address of each address probe that this host's firewall drops.
    """

    def __init__(
        self,
        kernel: Kernel,
        *,
        counts: Counts,
        clock: Callable[[], int] = monotonic_ns,
        report: Callable[[Report], None],
        tell: Callable[[Input], Awaitable[None]] | None = None,
        hear: Callable[[IkeDatagram], None],
        refused: Callable[[IpAddress], None],
    ) -> None:
        self._hear, self._refused = hear, refused
        self._report = report
        self._tell = tell
        self._redirects: dict[ClientId, _Redirect] = {}
        """Redirects of which no request has left the host yet, the oldest first."""
        self._kernel = kernel
        self._clock = clock
        self._second = 0
        self._keepalives = 0
        """Rate-limited datagrams received in the current second."""
        self._probes: Counter[IpAddress] = Counter()
        self._probes_in_all = 0
        self._has_dropped_probes = self._is_hindered = False
        """The second is true once the core has been told in the current second."""
        self._counts = counts
        self._send, self._waiting = trio.open_memory_channel[SendIke](_WAITING_MAX)

    def send(self, effect: SendIke) -> None:
        """Queue a message. Never blocks; the core retransmits lost messages."""
        try:
            self._send.send_nowait(effect)
        except trio.WouldBlock:
            self._counts.unsent(Count.IKE_MESSAGES_UNSENT, _route(effect), QUEUE_FULL)

    def report_when_sent(self, report: Report) -> None:
        """Hold a client's `redirect-sent` event back until its redirect has left the host."""
        assert report.client is not None
        self._redirects.pop(report.client, None)
        self._redirects[report.client] = _Redirect(report)
        if len(self._redirects) > _WAITING_MAX:
            del self._redirects[next(iter(self._redirects))]

    async def send_waiting(self) -> None:
        """Send until cancelled."""
        async for waiting in batches(self._waiting):
            for effect in waiting:
                await self._send_one(effect)

    async def _send_one(self, effect: SendIke) -> None:
        if is_address_probe(effect.data):
            await self._send_probe(effect)
            return
        try:
            await self._kernel.send_ike(
                source=effect.source, destination=effect.destination, data=effect.data
            )
        except KernelError as error:
            self._counts.unsent(Count.IKE_MESSAGES_UNSENT, _route(effect), error)
            await self._report_unsent_redirect(effect, error)
            return
        self._counts.add(Count.IKE_MESSAGES_SENT)
        if (
            isinstance(effect, SendRedirect)
            and effect.client in self._redirects
            # From a service address, an IKE_SA_INIT tests the path before the redirect is sent.
            and decode_header(effect.data).exchange not in _HANDSHAKES
        ):
            self._report(self._redirects.pop(effect.client).sent)

    async def _send_probe(self, effect: SendIke) -> None:
        """A failure is not logged, because the address's holder reports the result."""
        try:
            await self._kernel.send_ike(
                source=effect.source, destination=effect.destination, data=effect.data
            )
        except KernelError as error:
            if error.errno == errno.EPERM:
                self._refused(effect.source.address)
                if effect.data[0] in (Leg.PROBE, Leg.RECEIPT):
                    await self._report_hindrance()

    async def _report_hindrance(self) -> None:
        self._begin_second()
        if not self._is_hindered and self._tell is not None:
            self._is_hindered = True
            await self._tell(ProbesHindered())

    async def _report_unsent_redirect(self, effect: SendIke, error: KernelError) -> None:
        redirect = self._redirects.get(effect.client) if isinstance(effect, SendRedirect) else None
        if redirect is None or redirect.has_failed or self._tell is None:
            return
        redirect.has_failed = True
        detail = f"to {_route(effect)}: {describe(error)}"
        report = msgspec.structs.replace(redirect.sent, event="redirect-unsent", detail=detail)
        await self._tell(Observed(report=report))

    async def receive(self, inputs: trio.MemorySendChannel[Input]) -> None:
        """Forward the received messages that may concern the core, until cancelled."""
        async for received in batches(self._kernel.ike_messages()):
            passed = list(self._as_inputs(received))
            self._counts.add(Count.IKE_MESSAGES_IGNORED, len(received) - len(passed))
            self._counts.add(Count.IKE_MESSAGES_PASSED, len(passed))
            if self._has_dropped_probes:
                self._has_dropped_probes = False
                await self._report_hindrance()
            for arrival in gather(passed):
                await inputs.send(arrival)

    def _as_inputs(self, received: list[IkeDatagram]) -> Iterator[Input]:
        for each in received:
            keepalive = decode_keepalive(each.data)
            if keepalive is not None:
                if self._admit_keepalive():
                    yield PinholeKeepaliveReceived(
                        source=each.source, destination=each.destination, keepalive=keepalive
                    )
            elif (datagram := peek_datagram(each.data)) is not None:
                if datagram.is_from_client and self._admit_keepalive():
                    yield HeardOfTicket(source=each.source, destination=each.destination, datagram=datagram)
            elif is_address_probe(each.data):
                if self._admit_probe(each.source.address):
                    yield AddressProbeReceived(
                        source=each.source, destination=each.destination, data=each.data
                    )
            elif is_of_interest(each):
                self._hear(each)
                yield IkeReceived(source=each.source, destination=each.destination, data=each.data)

    def _begin_second(self) -> None:
        if (second := self._clock() // NS_PER_S) != self._second:
            self._second, self._keepalives, self._probes_in_all, self._is_hindered = second, 0, 0, False
            self._probes.clear()

    def _admit_keepalive(self) -> bool:
        self._begin_second()
        self._keepalives += 1
        return self._keepalives <= KEEPALIVES_A_SECOND_MAX

    def _admit_probe(self, source: IpAddress) -> bool:
        """One source cannot displace the others. The core counts no silence while any probes are dropped."""
        self._begin_second()
        if self._probes[source] >= _PROBES_A_SOURCE_MAX or self._probes_in_all >= _PROBES_A_SECOND_MAX:
            self._has_dropped_probes = True
            return False
        self._probes[source] += 1
        self._probes_in_all += 1
        return True


def _route(effect: SendIke) -> str:
    return f"{effect.destination} from {effect.source}"


def is_of_interest(datagram: IkeDatagram) -> bool:
    """Whether the core needs to see an IKE message.

    Clients' handshakes are most of the load, and are ignored: a client with a record has completed its
    handshake. An IKE_SA_INIT response is kept, because it answers our probe of the path to a client.
    """
    try:
        header = decode_header(datagram.data)
    except IkeMessageError:
        return False
    is_answer = header.is_response and header.exchange == ExchangeType.IKE_SA_INIT
    return is_answer or header.exchange not in _HANDSHAKES
