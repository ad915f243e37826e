"""The XFRM request socket that remembers policies, so that a deleted one can be sent again unchanged."""

import errno
from collections.abc import Iterable, Sequence
from itertools import compress
from operator import not_

from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    UserPolicyId,
    UserPolicyIdField,
    UserPolicyInfoField,
    XfrmAttribute,
    XfrmMessageType,
)
from gossipsa.backends.kernel.xfrm.spd.policies import PolicyRecord, decode_own_policy
from gossipsa.backends.netlink.framing import (
    HEADER,
    NETLINK_XFRM,
    NetlinkFormatError,
    NetlinkRefusal,
    encode_request,
    split_attributes,
)
from gossipsa.backends.netlink.sockets import RequestSocket

ADDITIONS = frozenset({XfrmMessageType.NEWPOLICY, XfrmMessageType.UPDPOLICY})

_INFO = (UserPolicyInfoField.layout.size, 160)
_ID = (UserPolicyIdField.layout.size, 60)
"""The size of the structure that a payload starts with, and the offset of the direction in it."""
_DELETION, _MARK, _IF_ID = map(int, (XfrmMessageType.DELPOLICY, XfrmAttribute.MARK, XfrmAttribute.IF_ID))
_TYPE = int(XfrmAttribute.POLICY_TYPE)

type PolicyKey = tuple[bytes, int, bytes, bytes, bool]
"""What identifies a policy in the kernel: selector, direction, mark, interface ID, and True for type sub."""


def decode_key(payload: bytes, layout: tuple[int, int] = _INFO) -> PolicyKey:
    """Return the key of an encoded policy. Raises NetlinkFormatError."""
    size, direction_at = layout
    if len(payload) < size:
        raise NetlinkFormatError("policy in a netlink message is truncated")
    mark, interface_id, is_sub = b"", b"", False
    for kind, start, end in split_attributes(payload, size, len(payload)):
        if kind == _MARK:
            mark = payload[start:end].rstrip(b"\0")
        elif kind == _IF_ID:
            interface_id = payload[start:end].rstrip(b"\0")
        elif kind == _TYPE:
            is_sub = any(payload[start:end][:1])
    return payload[: SELECTOR.size], payload[direction_at], mark, interface_id, is_sub


class PreparedPolicy(bytearray):
    """A NEWPOLICY message that brings its entry in the ledger along."""

    __slots__ = ("entry",)

    def __init__(self, message: bytearray) -> None:
        super().__init__(message)
        payload = bytes(message[HEADER.size :])
        self.entry = (decode_key(payload), payload)


class PolicyLedger(RequestSocket):
    """Records each policy that is added or deleted through it.

    A request is recorded when it joins the socket's queue, so `put_back` cannot overtake a deletion.

    Attributes:
        policies: the payload of each policy's NEWPOLICY. `XfrmWatch` adds those of the IKE daemon.
    """

    def __init__(self, *, timeout_s: float) -> None:
        super().__init__(NETLINK_XFRM, timeout_s=timeout_s)
        self.policies: dict[PolicyKey, bytes] = {}

    async def inherit(self) -> list[PolicyRecord]:
        """Record all policies. Returns an earlier instance's blocks and guards. Raises KernelError."""
        self.policies = await self.listed()
        return [own for each in self.policies.values() if (own := decode_own_policy(each, 0, len(each)))]

    async def listed(self) -> dict[PolicyKey, bytes]:
        """Return the policies that the kernel has now. Raises KernelError."""
        found = {}

        def note(buffer: memoryview, start: int, end: int) -> None:
            payload = bytes(buffer[start:end])
            found[decode_key(payload)] = payload

        await self.dump(encode(XfrmMessageType.GETPOLICY, UserPolicyId()), note, what="cannot list policies")
        return found

    async def execute(self, messages: Sequence[bytearray]) -> list[NetlinkRefusal | None]:
        entries = [each.entry for each in messages if isinstance(each, PreparedPolicy)]
        if len(entries) == len(messages):
            # Nothing deletes the policies of a client while they are being sent.
            refusals = await super().execute(messages)
            self.policies.update(compress(entries, map(not_, refusals)))
            return refusals
        added = []
        for index, message in enumerate(messages):
            kind = HEADER.unpack_from(message)[1]
            if kind in ADDITIONS:
                payload = bytes(message[HEADER.size :])
                key = decode_key(payload)
                added.append((index, key, payload, self.policies.get(key)))
                self.policies[key] = payload
            elif kind == _DELETION:
                self.policies.pop(decode_key(bytes(message[HEADER.size :]), _ID), None)
        refusals = await super().execute(messages)
        for index, key, payload, before in reversed(added):
            refusal = refusals[index]
            if refusal is not None and self.policies.get(key) is payload:
                if before is not None:
                    self.policies[key] = before
                elif refusal.errno != errno.EEXIST:
                    del self.policies[key]
        return refusals

    async def put_back(self, keys: Iterable[PolicyKey]) -> dict[PolicyKey, NetlinkRefusal | None]:
        """Add those of these policies that are still recorded. An existing policy is never replaced."""
        messages = {
            key: encode_request(XfrmMessageType.NEWPOLICY, self.policies[key], ())
            for key in keys
            if key in self.policies
        }
        return dict(zip(messages, await super().execute(list(messages.values())), strict=True))
