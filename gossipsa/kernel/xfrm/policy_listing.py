"""The policies of others, by the network of the client that they are for.

The kernel cannot be asked for those of one client, and a dead IKE daemon's clients are put back a few at a
time. So the SPD is read once, and the kernel's events add what comes later. Policies that have gone stay in
the listing: each is deleted by its index, which the kernel does not give to another one so soon.
"""

from __future__ import annotations

from collections.abc import Mapping

import trio

from gossipsa.ipsec.traffic_selector import Network
from gossipsa.kernel.xfrm.messages import encode
from gossipsa.kernel.xfrm.netlink import NETLINK_XFRM, NetlinkFormatError, split_messages
from gossipsa.kernel.xfrm.policies import PolicyRecord, decode_policy_record, remote_network
from gossipsa.kernel.xfrm.request_socket import NetlinkSocket, RequestSocket
from gossipsa.kernel.xfrm.uapi import Group, MessageType, UserPolicyId

KEPT_S = 30.0
"""Then the listing is let go of: it only grows, and is rarely needed."""
_EVENTS_AT_ONCE = 128
_ADDITIONS = (MessageType.NEWPOLICY, MessageType.UPDPOLICY)


class PolicyListing:
    """Works on the SPD by way of a request socket.

    Args:
        buffer_bytes: receive buffer for events. If they do not fit, the SPD is read anew.
    """

    def __init__(self, requests: RequestSocket, *, buffer_bytes: int) -> None:
        self._requests = requests
        self._buffer_bytes = buffer_bytes
        self._by_remote: dict[Network, dict[int, PolicyRecord]] = {}
        self._events: NetlinkSocket | None = None
        """There as long as the listing is whole."""
        self._reading = trio.Lock()
        self._was_read = trio.Event()

    async def by_remote(self) -> Mapping[Network, Mapping[int, PolicyRecord]]:
        """At least all that are there now, by index. Raises KernelError."""
        async with self._reading:
            if self._events is None or not await self._catch_up(self._events):
                await self._read()
            return self._by_remote

    def discard(self, record: PolicyRecord) -> None:
        """Forget a policy that has been deleted."""
        self._by_remote.get(remote_network(record), {}).pop(record.policy_index, None)

    async def run(self) -> None:
        """Let go of each listing after a while, until cancelled."""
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
        # First: a dump does not show what is added while it lasts.
        events = NetlinkSocket(NETLINK_XFRM, receive_buffer_bytes=self._buffer_bytes, groups=(Group.POLICY,))
        try:
            request = encode(MessageType.GETPOLICY, UserPolicyId())
            await self._requests.dump(request, self._note, what="cannot list policies")
        except BaseException:
            events.close()
            raise
        self._events = events

    async def _catch_up(self, events: NetlinkSocket) -> bool:
        """False if events were lost."""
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
        except (OSError, NetlinkFormatError):
            return False

    def _note(self, buffer: memoryview, start: int, end: int) -> None:
        record = decode_policy_record(buffer, start, end)
        if record is not None:
            self._by_remote.setdefault(remote_network(record), {})[record.policy_index] = record

    def _forget(self) -> None:
        if self._events is not None:
            self._events.close()
        self._events, self._by_remote = None, {}
