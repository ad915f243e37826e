"""Netlink sockets for trio, with batched requests, dumps and events.

A batch is one datagram with many messages, of which only the last requests an acknowledgement. The kernel
reports each failure with its sequence number and continues, so once the last message is acknowledged, all
others without an error have succeeded. Sequence numbers are not reused on a socket, so a late response to a
timed-out or cancelled request cannot be mistaken for another.
"""

import errno
import socket
import struct
import time
from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate
from types import TracebackType
from typing import Any, Self

import trio

from gossipsa.backends.netlink.framing import (
    NETLINK_XFRM,
    NLM_F_ACK,
    NLM_F_DUMP,
    NLMSG_DONE,
    NLMSG_ERROR,
    NetlinkFormatError,
    NetlinkMessage,
    NetlinkRefusal,
    read_answer,
    split_messages,
)
from gossipsa.backends.netlink.slots import Slots
from gossipsa.backends.packets import bpf
from gossipsa.errors import KernelError

type Skim = Callable[[memoryview], int]
"""Takes the first messages of a datagram in a quick loop of its own, and returns their length."""

OWN_SENDER = 0x67737061
"""The sender in gossipsa's requests, which XFRM copies into its notifications. No process has this ID."""

_SOL_NETLINK = 270
_NETLINK_CAP_ACK = 10
_NETLINK_EXT_ACK = 11
_NETLINK_GET_STRICT_CHK = 12
_SO_RCVBUFFORCE = 33

_TRUNCATED = int(socket.MSG_TRUNC)
_FLAGS_OFFSET = 6
_SEQUENCE_OFFSET = 8
_pack_numbers = struct.Struct("=II").pack_into

_BATCH_BYTES_MAX = 64 * 1024
# Bounds the answers that wait in the receive buffer (about 4 KiB each there) while a batch runs.
_BATCH_MESSAGES_MAX = 256
# The kernel fills dumps up to 32 KiB a datagram once it has seen a buffer of that size.
_RECEIVE_BYTES = 64 * 1024
_REQUEST_BUFFER_BYTES = 4 * 1024 * 1024
_NOTHING = bytes(_RECEIVE_BYTES)
_SKIMMED_AT_ONCE = 8
_SLICE_MIN, _SLICE_S = 32, 0.05
_MESSAGES_AT_ONCE = 128
"""How many messages to process before yielding to other tasks: some milliseconds of work."""


class NetlinkSocket:
    """A bound netlink socket. It receives the messages of `groups` that pass the filter `only`.

    Raises:
        KernelError: on construction, if the kernel has no such protocol or buffers may not be enlarged.
    """

    def __init__(
        self, protocol: int, *, receive_buffer_bytes: int, groups: Sequence[int] = (), only: bpf.Program = ()
    ) -> None:
        self.protocol = protocol
        self._buffer = bytearray(_RECEIVE_BYTES)
        self._slots: Slots | None = None
        self._plain = _open(protocol, receive_buffer_bytes, groups, only)
        self._socket = trio.socket.from_stdlib_socket(self._plain)

    @property
    def port(self) -> int:
        """The socket's address, which rtnetlink puts into the notifications of its requests."""
        return int(self._plain.getsockname()[0])

    async def send(self, data: bytes | bytearray) -> None:
        """Send one datagram, which the kernel has processed when this returns. Raises OSError."""
        await self._socket.send(data)

    async def receive(self) -> memoryview:
        """Return the kernel's next datagram. The view is valid until the next call.

        Raises:
            OSError: ENOBUFS if datagrams were lost.
            NetlinkFormatError: larger than the buffer.
        """
        await trio.lowlevel.checkpoint()
        while (received := self.receive_nowait()) is None:
            await trio.lowlevel.wait_readable(self._plain)
        return received

    def receive_nowait(self) -> memoryview | None:
        """Like `receive`, but return None instead of waiting."""
        while True:
            address: Any
            try:
                size, _, flags, address = self._plain.recvmsg_into([self._buffer])
            except BlockingIOError:
                return None
            if flags & _TRUNCATED:
                raise NetlinkFormatError("netlink datagram is larger than the receive buffer")
            if address[0] == 0:  # Port 0 is the kernel. Other processes can send here too.
                return memoryview(self._buffer)[:size]

    def receive_short(self) -> Iterator[memoryview]:
        """Yield all waiting datagrams, with far fewer system calls. See `Slots.receive`."""
        self._slots = self._slots or Slots()
        return self._slots.receive(self._plain.fileno())

    def wipe(self) -> None:
        """Zero the receive buffer, because SA dumps contain keys."""
        self._buffer[:] = _NOTHING
        if self._slots is not None:
            self._slots.wipe()

    def close(self) -> None:
        self._socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def _open(
    protocol: int, receive_buffer_bytes: int, groups: Sequence[int], only: bpf.Program
) -> socket.socket:
    try:
        plain = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, protocol)
    except OSError as error:
        hint = "; load the kernel module xfrm_user" if protocol == NETLINK_XFRM else ""
        raise KernelError(
            f"cannot open a netlink socket: {error.strerror}{hint}", errno=error.errno or 0
        ) from error
    try:
        plain.setsockopt(_SOL_NETLINK, _NETLINK_CAP_ACK, 1)
        plain.setsockopt(_SOL_NETLINK, _NETLINK_EXT_ACK, 1)
        # Lets the kernel filter dumps of routes; without effect on XFRM.
        plain.setsockopt(_SOL_NETLINK, _NETLINK_GET_STRICT_CHK, 1)
        try:
            plain.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, receive_buffer_bytes)
        except PermissionError:
            # That needs CAP_NET_ADMIN, but any user may list interfaces and routes.
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer_bytes)
        if only:
            # Before the subscription, so that no message gets past it.
            bpf.attach_filter(plain, only)
        plain.bind((0, sum(1 << (group - 1) for group in groups)))
    except OSError as error:
        plain.close()
        raise NetlinkRefusal(error.errno or 0, "").to_error("cannot set up a netlink socket") from error
    return plain


class RequestSocket(NetlinkSocket):
    """A socket for requests and their answers.

    Args:
        timeout_s: how long a batch may go without an answer.
    """

    def __init__(self, protocol: int, *, timeout_s: float) -> None:
        super().__init__(protocol, receive_buffer_bytes=_REQUEST_BUFFER_BYTES)
        self._timeout_s = timeout_s
        self._lock = trio.Lock()
        self._for_dumps: RequestSocket | None = None
        """An idle socket that has finished a dump and can be reused for the next."""
        self._next_sequence = 1
        self._taken = 0
        """Messages sent or received since the last yield to other tasks."""
        self._slice = _SLICE_MIN
        self._sending_s = 0.0
        """How long the kernel worked on the last datagram."""

    async def execute_in_slices(self, messages: Sequence[bytearray]) -> list[NetlinkRefusal | None]:
        """Like `execute`, for requests that take milliseconds each if the kernel searches a long list.

        A datagram holds up the daemon until it is processed, so its size follows the kernel's speed.
        """
        answers: list[NetlinkRefusal | None] = []
        while some := messages[len(answers) : len(answers) + self._slice]:
            answers += await self.execute(some)
            if self._sending_s > _SLICE_S:
                self._slice = max(self._slice // 2, _SLICE_MIN)
                await trio.lowlevel.checkpoint()
            elif len(some) == self._slice and 2 * self._sending_s < _SLICE_S:
                self._slice = min(2 * self._slice, _BATCH_MESSAGES_MAX)
        return answers

    async def execute(self, messages: Sequence[bytearray]) -> list[NetlinkRefusal | None]:
        """Execute requests in order, and return a `NetlinkRefusal` or None for each."""
        answers: list[NetlinkRefusal | None] = [None] * len(messages)
        await self._begin()
        try:
            for first, count in _batches(messages):
                await self._execute_batch(messages[first : first + count], first, answers)
        finally:
            self._lock.release()
        return answers

    async def _execute_batch(
        self, messages: Sequence[bytearray], first: int, answers: list[NetlinkRefusal | None]
    ) -> None:
        base = self._number(messages)
        last = base + len(messages) - 1
        _set_flags(messages[-1], NLM_F_ACK)
        unanswered = set(range(first, first + len(messages)))

        def take(buffer: memoryview, message: NetlinkMessage) -> bool:
            if message.type != NLMSG_ERROR or not base <= message.sequence <= last:
                return False
            index = message.sequence - base + first
            answers[index] = read_answer(buffer, message)
            unanswered.discard(index)
            return message.sequence == last

        failure = await self._converse(b"".join(messages), take)
        if failure is not None:
            for index in unanswered:
                answers[index] = failure

    async def ask[T](
        self,
        requests: Sequence[bytearray],
        decode: Callable[[memoryview, int, int], T],
        *,
        are_short: bool = False,
    ) -> list[T | NetlinkRefusal]:
        """Send requests for one object each. Returns each decoded object, or its `NetlinkRefusal`.

        Args:
            decode: gets a buffer and the offsets of a message's payload.
            are_short: the answers fit `receive_short`.

        Raises:
            NetlinkFormatError: by `decode`, or an answer is malformed.
        """
        answers: list[T | NetlinkRefusal] = [NetlinkRefusal(errno.ETIMEDOUT, "")] * len(requests)
        for first, count in _batches(requests):
            # Changes for which clients are waiting may come between the batches.
            await self._begin()
            try:
                await self._ask_batch(
                    requests[first : first + count], first, answers, decode, are_short=are_short
                )
            finally:
                self._lock.release()
        return answers

    async def _begin(self) -> None:
        """Acquire the lock without yielding if it is free: a client may wait for a dozen such calls."""
        try:
            self._lock.acquire_nowait()
        except trio.WouldBlock:
            await self._lock.acquire()

    async def _ask_batch[T](
        self,
        requests: Sequence[bytearray],
        first: int,
        answers: list[T | NetlinkRefusal],
        decode: Callable[[memoryview, int, int], T],
        *,
        are_short: bool,
    ) -> None:
        base = self._number(requests)
        unanswered = set(range(first, first + len(requests)))

        def take(buffer: memoryview, message: NetlinkMessage) -> bool:
            index = message.sequence - base + first
            if index not in unanswered:
                return False
            if message.type == NLMSG_ERROR:
                refusal = read_answer(buffer, message)
                if refusal is not None:
                    answers[index] = refusal
            else:
                answers[index] = decode(buffer, message.start, message.end)
            unanswered.discard(index)
            return not unanswered

        failure = await self._converse(b"".join(requests), take, are_short=are_short and len(requests) > 2)
        self.wipe()
        if failure is not None:
            for index in unanswered:
                answers[index] = failure

    async def dump[T](
        self,
        request: bytearray,
        decode: Callable[[memoryview, int, int], T | None],
        *,
        what: str,
        skim: Skim | None = None,
    ) -> list[T]:
        """Dump a kernel table, omitting the entries for which `decode` returns None.

        Each running dump has its own socket, because a cancelled dump would leave a shared socket busy.

        Raises:
            KernelError: the kernel refused or timed out, or responses were lost.
        """
        found: list[T] = []
        refused: NetlinkRefusal | None = None

        def take(buffer: memoryview, message: NetlinkMessage) -> bool:
            nonlocal refused
            if message.type in (NLMSG_DONE, NLMSG_ERROR):
                refused = read_answer(buffer, message)
                return True
            decoded = decode(buffer, message.start, message.end)
            if decoded is not None:
                found.append(decoded)
            return False

        reader = self._for_dumps or RequestSocket(self.protocol, timeout_s=self._timeout_s)
        self._for_dumps = None
        is_at_end = False
        try:
            reader._number([request])
            _set_flags(request, NLM_F_DUMP)
            failure = await reader._converse(request, take, skim)
            is_at_end = failure is None
        finally:
            reader.wipe()
            if is_at_end and self._for_dumps is None:
                self._for_dumps = reader
            else:
                reader.close()
        if failure or refused:
            raise (failure or refused).to_error(what)  # type: ignore[union-attr]
        return found

    def close(self) -> None:
        super().close()
        if self._for_dumps is not None:
            self._for_dumps.close()

    def _number(self, messages: Sequence[bytearray]) -> int:
        base = self._next_sequence
        if base + len(messages) > 0xFFFFFFFF:
            base = 1
        for sequence, message in enumerate(messages, base):
            _pack_numbers(message, _SEQUENCE_OFFSET, sequence, OWN_SENDER)
        self._next_sequence = base + len(messages)
        self._taken += len(messages)
        return base

    async def _yield_if_due(self) -> None:
        if self._taken >= _MESSAGES_AT_ONCE:
            self._taken = 0
            await trio.lowlevel.checkpoint()

    async def _converse(
        self,
        data: bytes | bytearray,
        take: Callable[[memoryview, NetlinkMessage], bool],
        skim: Skim | None = None,
        *,
        are_short: bool = False,
    ) -> NetlinkRefusal | None:
        """Send, then pass responses to `take` until it returns True. Returns a `NetlinkRefusal` on
        failure."""
        await self._yield_if_due()
        try:
            try:
                began_s = time.monotonic()
                self._plain.send(data)
                self._sending_s = time.monotonic() - began_s
            except BlockingIOError:
                await self.send(data)
            for short in self.receive_short() if are_short else ():
                self._taken += 1
                for message in split_messages(short):
                    if take(short, message):
                        return None
            while True:
                # The kernel responds during send(), so there is normally no need to wait.
                buffer = self.receive_nowait()
                if buffer is None:
                    with trio.fail_after(self._timeout_s):
                        buffer = await self.receive()
                if skim is not None:
                    buffer = buffer[skim(buffer) :]
                    self._taken += _MESSAGES_AT_ONCE // _SKIMMED_AT_ONCE
                for message in split_messages(buffer):
                    self._taken += 1
                    if take(buffer, message):
                        return None
                await self._yield_if_due()
        except trio.TooSlowError:
            return NetlinkRefusal(
                errno.ETIMEDOUT,
                "the kernel did not answer in time; the request may or may not have taken effect",
            )
        except OSError as error:
            lost = (
                "the kernel's answers were lost; the request may or may not have taken effect"
                if error.errno == errno.ENOBUFS
                else ""
            )
            return NetlinkRefusal(error.errno or errno.EIO, lost)


def _batches(messages: Sequence[bytearray]) -> Iterator[tuple[int, int]]:
    """Split messages into batches. Yields each batch's first index and length."""
    first, starts = 0, [0, *accumulate(map(len, messages))]
    while first < len(messages):
        fitting = bisect_right(starts, starts[first] + _BATCH_BYTES_MAX) - 1 - first
        count = max(1, min(fitting, _BATCH_MESSAGES_MAX))
        yield first, count
        first += count


def _set_flags(message: bytearray, flags: int) -> None:
    (present,) = struct.unpack_from("=H", message, _FLAGS_OFFSET)
    struct.pack_into("=H", message, _FLAGS_OFFSET, present | flags)
