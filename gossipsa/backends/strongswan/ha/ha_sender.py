"""Sends HA messages no faster than charon reads them, and detects lost datagrams."""

import logging
import socket
from collections.abc import Sequence
from contextlib import suppress
from enum import Enum, unique

import trio

from gossipsa.backends.strongswan.errors import CharonUnavailableError
from gossipsa.backends.strongswan.ha.ha_peer import HaPeer
from gossipsa.backends.strongswan.ha.ha_socket import HaSocket
from gossipsa.backends.strongswan.ha.receive_queue import QueueState, ReceiveQueue

logger = logging.getLogger(__name__)

BURST_DATAGRAMS = 64
"""Charon's receive buffer has room for 200 to 250 small datagrams unless net.core.rmem_default is raised."""

_TRIES_MAX = 5
_LOOK_S = (0.001, 0.02)
"""Minimum and maximum interval for polling charon's receive queue. Polling competes with charon for CPU."""
_BLIND_BURST_S = 0.05
_DELIVERY_S = 0.1


@unique
class HaDelivery(Enum):
    READ = "charon read every datagram"
    LOST = "some did not fit into charon's receive buffer"
    UNKNOWN = "charon's socket cannot be seen"


class HaSender:
    """Sends in bursts, and waits after each until charon has read it.

    Attributes:
        is_heard: set this to False when charon is gone, to make a waiting `send` fail.
    """

    def __init__(
        self, ha_socket: HaSocket, queue: ReceiveQueue, *, timeout_ns: int, peer: HaPeer | None = None
    ) -> None:
        self._peer = peer
        self._socket = ha_socket
        self._queue = queue
        self._timeout_s = timeout_ns / 1e9
        self.is_heard = True

    async def send(self, datagrams: Sequence[bytes]) -> HaDelivery:
        """Send datagrams in order, and wait until charon has read them.

        charon may still be processing the last one when this returns.

        Raises:
            CharonUnavailableError: charon is not running, or does not read its socket.
        """
        before = self._queue.look()
        for start in range(0, len(datagrams), BURST_DATAGRAMS):
            self.send_now(datagrams[start : start + BURST_DATAGRAMS])
            await _loopback_delivered()
            after = await self._drained()
        if not datagrams:
            return HaDelivery.READ
        if before is None or after is None or after.drops < before.drops:
            return HaDelivery.UNKNOWN
        return HaDelivery.READ if after.drops == before.drops else HaDelivery.LOST

    async def send_until_read(self, datagrams: Sequence[bytes]) -> HaDelivery:
        """Send idempotent datagrams, and repeat all of them if any is lost.

        Raises:
            CharonUnavailableError: as for `send`, or datagrams were lost on every attempt.
        """
        for _ in range(_TRIES_MAX):
            delivery = await self.send(datagrams)
            if delivery is not HaDelivery.LOST:
                return delivery
            logger.warning("charon's HA receive buffer was full; resending messages (%d)", len(datagrams))
        raise CharonUnavailableError("charon's HA receive buffer is full")

    def send_now(self, datagrams: Sequence[bytes]) -> None:
        """Send a few datagrams without a pause between them.

        Raises:
            CharonUnavailableError: charon is not running, or another process has its port.
        """
        if self._peer is not None and (refusal := self._peer.refusal_to_send()):
            raise CharonUnavailableError(refusal)
        try:
            sent = self._socket.send(*datagrams)
        except OSError as error:
            raise CharonUnavailableError(f"cannot send an HA message to charon: {error.strerror}") from error
        if not sent:
            raise CharonUnavailableError("charon does not listen for HA messages")

    async def _drained(self) -> QueueState | None:
        pause_s, last = _LOOK_S[0], 0
        with trio.move_on_after(self._timeout_s):
            while self.is_heard and (state := self._queue.look()) is not None:
                if state.bytes == 0:
                    return state
                if last:
                    # Estimate from charon's reading rate when the queue will be empty.
                    read = last - state.bytes
                    pause_s *= state.bytes / read if read > 0 else 2
                    pause_s = min(max(pause_s, _LOOK_S[0]), _LOOK_S[1])
                last = state.bytes
                await trio.sleep(pause_s)
            if self.is_heard:
                # The queue is not visible. This pause is longer than any measured charon needed.
                await trio.sleep(_BLIND_BURST_S)
                return None
        raise CharonUnavailableError("charon does not read HA messages")


async def _loopback_delivered() -> None:
    """Wait until a datagram has followed the earlier ones through the loopback device.

    A busy kernel leaves their delivery to ksoftirqd. charon's queue would look empty, and overflow later.
    """
    with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as link:
        link.bind(("127.0.0.1", 0))
        link.sendto(b"", link.getsockname())
        try:
            link.recv(1)
        except BlockingIOError:
            with trio.move_on_after(_DELIVERY_S):
                await trio.lowlevel.wait_readable(link)
