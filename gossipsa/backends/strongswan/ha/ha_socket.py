"""The UDP socket towards charon's HA plugin, which carries keys in the clear over loopback.

Both ends are bound and connected, so each accepts datagrams only from the other's address. A supervisor may
pass the socket in; charon's messages then wait in it while gossipsa is not running.
`gossipsa.backends.ha_guard` and `ha_peer` keep other users from either address.
"""

import errno
import socket
import struct
import time

import trio

from gossipsa.backends.ha_guard.sockets import make_exclusive
from gossipsa.backends.strongswan.ha.doorbell import Doorbell
from gossipsa.backends.strongswan.vici.charon_process import uptime_s
from gossipsa.identifiers import Endpoint

DATAGRAM_BYTES_MAX = 65_535
BATCH_DATAGRAMS_MAX = 512

# Linux: include/uapi/asm-generic/socket.h. The socket module does not name them all.
_SO_RCVBUFFORCE = 33
_SO_TIMESTAMP = 29
_SO_RXQ_OVFL = 40
_OVERFLOW = struct.Struct("=I")
_TIMEVAL = struct.Struct("@ll")
_ANCILLARY_BYTES = socket.CMSG_SPACE(_OVERFLOW.size) + socket.CMSG_SPACE(_TIMEVAL.size)


class HaSocket:
    """A bound and connected UDP socket.

    Attributes:
        refused_count: datagrams that were refused because charon was not listening.
        overflow_count: datagrams from charon that were dropped because the receive buffer was full.
        foreign_count: datagrams from other addresses, queued before the socket was connected, and discarded.
        arrivals_s: for each datagram of the last batch, the `uptime_s` of its arrival, if that is known.
    """

    def __init__(self, connected: socket.socket, *, receive_buffer_bytes: int) -> None:
        """Take ownership of a bound and connected socket."""
        self._socket = connected
        self._socket.setblocking(False)
        self.refused_count = 0
        self.overflow_count = 0
        self.foreign_count = 0
        self.arrivals_s: list[float | None] = []
        self._peer = connected.getpeername()
        self._bell = Doorbell(connected.family, connected.getsockname()[1])
        make_exclusive(connected)
        self._enlarge_receive_buffer(receive_buffer_bytes)
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_RXQ_OVFL, 1)
        # A supervisor's socket keeps this option for the next instance.
        self._socket.setsockopt(socket.SOL_SOCKET, _SO_TIMESTAMP, 1)

    @classmethod
    def open(cls, *, local: Endpoint, remote: Endpoint, receive_buffer_bytes: int) -> HaSocket:
        """Create, bind and connect a new socket. Raises OSError."""
        family = socket.AF_INET if local.address.version == 4 else socket.AF_INET6
        opened = socket.socket(family, socket.SOCK_DGRAM)
        try:
            opened.bind((str(local.address), local.port))
            opened.connect((str(remote.address), remote.port))
        except OSError:
            opened.close()
            raise
        return cls(opened, receive_buffer_bytes=receive_buffer_bytes)

    def close(self) -> None:
        self._bell.close()
        self._socket.close()

    async def wait_readable(self) -> None:
        await self._bell.pause()
        await trio.lowlevel.wait_readable(self._socket)

    def receive_batch(self, at_most: int = BATCH_DATAGRAMS_MAX) -> list[bytes]:
        """Return up to `at_most` queued datagrams, in order, without blocking."""
        batch: list[bytes] = []
        self.arrivals_s = []
        began_s, began_us = uptime_s(), time.time_ns() // 1_000  # noqa: TID251 - the kernel's stamps use it
        while len(batch) < at_most:
            try:
                # O_NONBLOCK is shared with the supervisor, which may clear it.
                data, ancillary, _, source = self._socket.recvmsg(
                    DATAGRAM_BYTES_MAX, _ANCILLARY_BYTES, socket.MSG_DONTWAIT
                )
            except BlockingIOError:
                break
            except ConnectionRefusedError:
                # A pending error from an earlier send, when charon was not listening.
                self.refused_count += 1
                continue
            arrived_us = began_us
            for level, kind, value in ancillary:
                if level == socket.SOL_SOCKET and kind == _SO_RXQ_OVFL:
                    (self.overflow_count,) = _OVERFLOW.unpack(value)
                elif level == socket.SOL_SOCKET and kind == _SO_TIMESTAMP:
                    seconds, microseconds = _TIMEVAL.unpack(value)
                    arrived_us = seconds * 1_000_000 + microseconds
            if source == self._peer:
                batch.append(data)
                # A datagram that arrived before the option was set gets the time at which it is read.
                waited_s = (began_us - arrived_us) / 1e6
                self.arrivals_s.append(began_s - waited_s if waited_s > 0 else None)
            else:
                self.foreign_count += 1
        self._bell.note(batch)
        return batch

    def send(self, *datagrams: bytes) -> bool:
        """Send datagrams without blocking. Returns False if charon is not listening. Raises OSError."""
        # Clear any pending error, which would otherwise make the first send fail.
        self._was_refused()
        try:
            for data in datagrams:
                self._socket.send(data, socket.MSG_DONTWAIT)
        except ConnectionRefusedError:
            self.refused_count += 1
            return False
        # On loopback, the ICMP error has arrived by the time `send` returns.
        return not self._was_refused()

    def _was_refused(self) -> bool:
        error = self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if error == errno.ECONNREFUSED:
            self.refused_count += 1
        return error != 0

    def _enlarge_receive_buffer(self, size: int) -> None:
        """A supervisor may have set a larger buffer. A spare socket shows what the kernel would grant."""
        with socket.socket(self._socket.family, socket.SOCK_DGRAM) as spare:
            granted = _set_receive_buffer(spare, size)
        if granted > self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF):
            _set_receive_buffer(self._socket, size)


def _set_receive_buffer(udp: socket.socket, size: int) -> int:
    """Return the resulting size, which the kernel doubles."""
    try:
        # Beyond net.core.rmem_max; needs CAP_NET_ADMIN.
        udp.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size)
    except PermissionError:
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)
    return udp.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF)
