"""A cache of other programs' policies, indexed by the client's network.

The kernel cannot list one client's policies, and a dead IKE daemon's clients are restored a few at a time. So
the SPD is dumped once, and kernel events add newer policies. Stale entries are harmless, because policies are
deleted by index and the kernel does not reuse an index soon.
"""

from collections.abc import Mapping

import trio

from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.uapi import Group, UserPolicyId, XfrmMessageType
from gossipsa.backends.kernel.xfrm.spd.policies import PolicyRecord, decode_policy_record, remote_network
from gossipsa.backends.netlink.framing import HEADER, NETLINK_XFRM, NetlinkFormatError, split_messages
from gossipsa.backends.netlink.sockets import NetlinkSocket, RequestSocket
from gossipsa.ipsec.traffic_selector import Network

KEPT_S = 30.0
"""How long the cache is kept. It only grows, and is rarely needed."""
_EVENTS_AT_ONCE = 128
_ADDITIONS = (XfrmMessageType.NEWPOLICY, XfrmMessageType.UPDPOLICY)


class PolicyListing:
    """Fills the cache on demand, and discards it after `KEPT_S`.

    Args:
        buffer_bytes: the receive buffer for events. If it overflows, the SPD is dumped again.
    """

    def __init__(self, requests: RequestSocket, *, buffer_bytes: int) -> None:
        self._requests = requests
        self._buffer_bytes = buffer_bytes
        self._by_remote: dict[Network, dict[int, PolicyRecord]] = {}
        self._events: NetlinkSocket | None = None
        """The event socket. It is open only while the cache is complete."""
        self._reading = trio.Lock()
        self._was_read = trio.Event()

    async def by_remote(self) -> Mapping[Network, Mapping[int, PolicyRecord]]:
        """Return all current policies, and perhaps stale ones, by network and index. Raises KernelError."""
        async with self._reading:
            if self._events is None or not await self._catch_up(self._events):
                await self._read()
            return self._by_remote

    def discard(self, record: PolicyRecord) -> None:
        """Forget a policy that has been deleted."""
        self._by_remote.get(remote_network(record), {}).pop(record.policy_index, None)

    async def run(self) -> None:
        """Discard the cache `KEPT_S` after it was filled. Runs until cancelled."""
        try:
            while True:
                await self._was_read.wait()
                await trio.sleep(KEPT_S)
                async with self._reading:
                    self._was_read = trio.Event()
                    self._forget()
        finally:
            self._forget()

    async def _read(self) -> None:
        self._forget()
        self._was_read.set()
        # Subscribe first, because a dump misses policies that are added while it runs.
        events = NetlinkSocket(NETLINK_XFRM, receive_buffer_bytes=self._buffer_bytes, groups=(Group.POLICY,))
        try:
            request = encode(XfrmMessageType.GETPOLICY, UserPolicyId())
            await self._requests.dump(request, self._note, what="cannot list policies", skim=self._skim)
        except BaseException:
            events.close()
            raise
        self._events = events

    async def _catch_up(self, events: NetlinkSocket) -> bool:
        """Apply the pending events. Returns False if any were lost."""
        try:
            while True:
                for _ in range(_EVENTS_AT_ONCE):
                    buffer = events.receive_nowait()
                    if buffer is None:
                        return True
                    for message in split_messages(buffer):
                        if message.type in _ADDITIONS:
                            self._note(buffer, message.start, message.end)
                await trio.lowlevel.checkpoint()
        except OSError, NetlinkFormatError:
            return False

    def _skim(self, buffer: memoryview) -> int:
        """This yields to other tasks less often. A client that has roamed is waiting without traffic."""
        for message in split_messages(buffer):
            if message.type not in _ADDITIONS:
                return message.start - HEADER.size
            self._note(buffer, message.start, message.end)
        return len(buffer)

    def _note(self, buffer: memoryview, start: int, end: int) -> None:
        record = decode_policy_record(buffer, start, end)
        if record is not None:
            self._by_remote.setdefault(remote_network(record), {})[record.policy_index] = record

    def _forget(self) -> None:
        if self._events is not None:
            self._events.close()
        self._events, self._by_remote = None, {}
