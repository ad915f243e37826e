"""Reads the shape of a client's SAs and policies back from the kernel, after charon has installed them.

A client has a shape only if `data_path_messages` can reproduce all that charon installed. Marks, hardware
offload, security labels and unknown attributes therefore leave a client to charon.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

from gossipsa.backends.kernel.backend import NewSa
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.xfrm._codec.data_path_messages import (
    ChildShape,
    SaSelector,
    SaShape,
    encode_policy_request,
    is_encapsulated,
    key_attributes,
    policies_of,
    sa_selector,
)
from gossipsa.backends.kernel.xfrm._codec.messages import encode
from gossipsa.backends.kernel.xfrm.netlink import HEADER, NetlinkFormatError, NetlinkRefusal, split_attributes
from gossipsa.backends.kernel.xfrm.request_socket import RequestSocket
from gossipsa.backends.kernel.xfrm._codec.sa_messages import sa_identity
from gossipsa.backends.kernel.xfrm._codec.uapi import (
    Action,
    ReplayStateEsnField,
    UserPolicyInfo,
    UserPolicyInfoField,
    UserSaInfo,
    UserSaInfoField,
    UserTemplateField,
    XfrmAttribute,
    XfrmMessageType,
)
from gossipsa.errors import CallerError
from gossipsa.ipsec.security_association import ChildSa, ClientState

_COPIED = frozenset({22, 24, 29, 30, XfrmAttribute.IF_ID})
"""XFRMA_TFCPAD, XFRMA_SA_EXTRA_FLAGS, XFRMA_SET_MARK, XFRMA_SET_MARK_MASK and the interface ID."""
_IGNORED = frozenset(
    {1, 15, 27, XfrmAttribute.REPLAY_VAL, XfrmAttribute.REPLAY_ESN_VAL, XfrmAttribute.SA_DIR}
)
"""XFRMA_ALG_AUTH, which repeats XFRMA_ALG_AUTH_TRUNC, XFRMA_LASTUSED, XFRMA_PAD, and the replay state."""
_OF_POLICIES = frozenset({16, XfrmAttribute.TMPL, XfrmAttribute.IF_ID})
"""XFRMA_POLICY_TYPE, the template and the interface ID."""
_ATTRIBUTE = struct.Struct("=HH")
_NUMBER = struct.Struct("=I")


class Listed(NamedTuple):
    """An SA or a policy as the kernel reports it. Its repr hides the keys."""

    body: bytes
    attributes: dict[int, bytes]

    def __repr__(self) -> str:
        return f"Listed(attributes={sorted(self.attributes)})"


def split_listed(buffer: bytes | bytearray | memoryview, start: int, end: int, *, body_bytes: int) -> Listed:
    """Split a message's payload. Raises NetlinkFormatError."""
    if end - start < body_bytes:
        raise NetlinkFormatError("SA or policy in a netlink answer is truncated")
    attributes = split_attributes(buffer, start + body_bytes, end)
    return Listed(
        bytes(buffer[start : start + body_bytes]),
        {kind: bytes(buffer[value:value_end]) for kind, value, value_end in attributes},
    )


def split_sa(buffer: bytes | bytearray | memoryview, start: int, end: int) -> Listed:
    return split_listed(buffer, start, end, body_bytes=UserSaInfoField.layout.size)


def split_policy(buffer: bytes | bytearray | memoryview, start: int, end: int) -> Listed:
    return split_listed(buffer, start, end, body_bytes=UserPolicyInfoField.layout.size)


async def read_shape(requests: RequestSocket, state: ClientState) -> tuple[ChildShape, ...] | None:
    """Return the shape of each of a client's CHILD_SAs, or None if one has none. Raises KernelError."""
    try:
        sas = client_sas(state)
    except CallerError:
        return None
    listed = await requests.ask([encode(XfrmMessageType.GETSA, sa_identity(sa.id)) for sa in sas], split_sa)
    shapes = []
    for child, outbound, inbound, listed_out, listed_in in zip(
        state.children, sas[::2], sas[1::2], listed[::2], listed[1::2], strict=True
    ):
        if isinstance(listed_out, NetlinkRefusal) or isinstance(listed_in, NetlinkRefusal):
            return None
        sending = _sa_shape(listed_out, outbound, child, state, is_outbound=True)
        receiving = _sa_shape(listed_in, inbound, child, state, is_outbound=False)
        window = _window_packets(listed_in)
        if sending is None or receiving is None or not window:
            return None
        questions = [
            encode_policy_request(XfrmMessageType.GETPOLICY, policy, sending, receiving)
            for policy in policies_of(child)
        ]
        found = [_policy_shape(each) for each in await requests.ask(questions, split_policy)]
        if not found or None in found:
            return None
        shapes.append(ChildShape(sending, receiving, window, tuple(filter(None, found))))
    return tuple(shapes)


def _sa_shape(
    listed: Listed, sa: NewSa, child: ChildSa, state: ClientState, *, is_outbound: bool
) -> SaShape | None:
    own = encode(
        XfrmMessageType.NEWSA, UserSaInfo(), key_attributes(sa, is_encapsulated=is_encapsulated(state))
    )
    others = {kind: value for kind, value in listed.attributes.items() if kind not in _COPIED | _IGNORED}
    # This compares the keys too, so gossipsa derives them as charon does.
    if others != split_sa(own, HEADER.size, len(own)).attributes:
        return None
    info = UserSaInfo(*UserSaInfoField.layout.unpack(listed.body))
    extents = [
        each for each in SaSelector if sa_selector(child, each, is_outbound=is_outbound) == info.selector
    ]
    copied = {kind: value for kind, value in listed.attributes.items() if kind in _COPIED}
    if not extents or any(len(value) != _NUMBER.size for value in copied.values()):
        return None
    return SaShape(
        flags=info.flags,
        selector=extents[0],
        interface_id=_NUMBER.unpack(copied.get(XfrmAttribute.IF_ID, bytes(_NUMBER.size)))[0],
        attributes=b"".join(
            _ATTRIBUTE.pack(_ATTRIBUTE.size + len(value), kind) + value for kind, value in copied.items()
        ),
    )


def _window_packets(listed: Listed) -> int:
    """Return the size of an inbound SA's replay window; 0 if it has no replay protection."""
    replay = listed.attributes.get(XfrmAttribute.REPLAY_ESN_VAL, b"")
    if len(replay) < ReplayStateEsnField.layout.size:
        return UserSaInfo(*UserSaInfoField.layout.unpack(listed.body)).replay_window
    return int(ReplayStateEsnField.layout.unpack_from(replay)[-1])


def _policy_shape(listed: Listed | NetlinkRefusal) -> tuple[int, int] | None:
    if isinstance(listed, NetlinkRefusal) or not listed.attributes.keys() <= _OF_POLICIES:
        return None
    info = UserPolicyInfo(*UserPolicyInfoField.layout.unpack(listed.body))
    has_one_template = len(listed.attributes.get(XfrmAttribute.TMPL, b"")) == UserTemplateField.layout.size
    return (info.priority, info.flags) if info.action == Action.ALLOW and has_one_template else None
