"""Reads, follows and changes the kernel's connection tracking table."""

import errno
from collections.abc import Sequence
from contextlib import ExitStack

import trio

from gossipsa.backends.kernel.conntrack_sysctls import read_sysctl
from gossipsa.backends.netlink.framing import HEADER, NETLINK_NETFILTER, NetlinkRefusal
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.core.model.flows import (
    ICMP,
    ICMPV6,
    TCP,
    TCP_CLOSE_WAIT,
    TCP_ESTABLISHED,
    TCP_FIN_WAIT,
    UDP,
    Flow,
)
from gossipsa.core.model.inputs import FlowsChanged
from gossipsa.daemon.features.conntrack.event_socket import EventSocket
from gossipsa.daemon.features.conntrack.messages import (
    CT_DELETE,
    decode_flow,
    encode_creation,
    encode_deletion,
    encode_listing,
    entry_of,
)
from gossipsa.errors import KernelError

FLOWS_AT_ONCE = 256
"""Entries handled between two checkpoints: a few milliseconds of work."""
_EVENTS_AT_ONCE = 1_024
_TIMEOUT_S = 5.0
_TIMEOUT_SYSCTLS = {
    (TCP, TCP_ESTABLISHED): "tcp_timeout_established",
    (TCP, TCP_FIN_WAIT): "tcp_timeout_fin_wait",
    (TCP, TCP_CLOSE_WAIT): "tcp_timeout_close_wait",
    (UDP, 0): "udp_timeout_stream",
    (ICMP, 0): "icmp_timeout",
    (ICMPV6, 0): "icmpv6_timeout",
}
_FALLBACK_TIMEOUT_S = 120


class EventsLostError(KernelError):
    """The kernel dropped events, because they were not read fast enough."""


class ConntrackTable:
    """The table of this network namespace.

    Raises:
        KernelError: on construction, if the sockets cannot be opened.
    """

    def __init__(self) -> None:
        with ExitStack() as opened:
            self._events = opened.enter_context(EventSocket())
            self._requests = opened.enter_context(RequestSocket(NETLINK_NETFILTER, timeout_s=_TIMEOUT_S))
            self._sockets = opened.pop_all()
        self._timeouts_s: dict[tuple[int, int], int] = {}
        self.read_timeouts()

    def close(self) -> None:
        self._sockets.close()

    def read_timeouts(self) -> None:
        """Read the host's timeouts. A written entry starts with the full timeout of its state."""
        for state, name in _TIMEOUT_SYSCTLS.items():
            self._timeouts_s[state] = read_sysctl(name) or _FALLBACK_TIMEOUT_S

    async def changes(self) -> tuple[FlowsChanged, bool]:
        """Wait for events. Return the latest state of each entry, and whether more events are waiting.

        Raises:
            KernelError: an `EventsLostError`, or the socket failed.
        """
        latest: dict[bytes, bytes] = {}
        try:
            received: memoryview | None = await self._events.receive()
            count = 0
            while received is not None:
                event = bytes(received)
                latest[entry_of(event)] = event
                count += 1
                received = self._events.receive_nowait() if count < _EVENTS_AT_ONCE else None
        except OSError as error:
            if error.errno == errno.ENOBUFS:
                raise EventsLostError("connection tracking events were lost", errno=errno.ENOBUFS) from None
            raise NetlinkRefusal(error.errno or 0, "").to_error("cannot follow connections") from None
        flows: list[Flow] = []
        ended: list[Flow] = []
        for event in latest.values():
            if (flow := decode_flow(event, HEADER.size, len(event))) is not None:
                is_open = flow.is_open and HEADER.unpack_from(event)[1] != CT_DELETE
                (flows if is_open else ended).append(flow)
        return FlowsChanged(flows=tuple(flows), ended=tuple(ended)), count == _EVENTS_AT_ONCE

    async def listed(self) -> list[Flow]:
        """Return all open entries. Raises KernelError."""
        found = await self._requests.dump(encode_listing(), decode_flow, what="cannot list connections")
        return [flow for flow in found if flow.is_open]

    async def write(self, flows: Sequence[Flow]) -> list[NetlinkRefusal]:
        """Create entries, replacing those that have one of their tuples. Return the failures."""
        failures: list[NetlinkRefusal] = []
        for start in range(0, len(flows), FLOWS_AT_ONCE):
            batch = flows[start : start + FLOWS_AT_ONCE]
            retries: list[bytearray] = []
            requests = [encode_creation(flow, self._timeouts_s) for flow in batch]
            answers = await self._requests.execute(requests)
            for flow, request, refusal in zip(batch, requests, answers, strict=True):
                if refusal is not None and refusal.errno == errno.EEXIST:
                    # An existing entry's NAT cannot be changed, and its TCP windows are outdated.
                    retries += encode_deletion(flow.original), encode_deletion(flow.reply), request
                elif refusal is not None:
                    failures.append(refusal)
            if retries:
                failures += filter(None, (await self._requests.execute(retries))[2::3])
        return failures

    async def delete(self, flows: Sequence[Flow]) -> None:
        """Delete entries. One that cannot be deleted expires by itself."""
        for start in range(0, len(flows), FLOWS_AT_ONCE):
            batch = flows[start : start + FLOWS_AT_ONCE]
            await self._requests.execute([encode_deletion(flow.original) for flow in batch])
            await trio.lowlevel.checkpoint()
