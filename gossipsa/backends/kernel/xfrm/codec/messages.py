"""The layouts of the XFRM messages that gossipsa sends, as pyroute2 message classes, and their encoder.

Attributes have the names of the kernel's header. Dumps are decoded by `sa_record` instead, which is ten times
faster and does not read keys.
"""

import struct
from collections.abc import Sequence
from typing import Any

from pyroute2.netlink import nla, nlmsg

from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    AeventIdField,
    AlgorithmField,
    AuthenticatorField,
    EncapsulationField,
    LifetimeCurrentField,
    MarkField,
    ReplayStateEsnField,
    ReplayStateField,
    UserPolicyIdField,
    UserPolicyInfoField,
    UserSaIdField,
    UserSaInfoField,
    UserTemplateField,
    XfrmAttribute,
    XfrmMessageType,
)
from gossipsa.backends.netlink.framing import HEADER, encode_request


class _XfrmMessage(nlmsg):  # type: ignore[misc]
    """Base class with the attributes that all XFRM messages share."""

    __slots__ = ()
    prefix = "XFRMA_"
    nla_map = (
        (XfrmAttribute.ALG_CRYPT, "XFRMA_ALG_CRYPT", "algorithm"),
        (XfrmAttribute.ENCAP, "XFRMA_ENCAP", "encapsulation"),
        (XfrmAttribute.TMPL, "XFRMA_TMPL", "template"),
        (XfrmAttribute.LTIME_VAL, "XFRMA_LTIME_VAL", "lifetime_current"),
        (XfrmAttribute.REPLAY_VAL, "XFRMA_REPLAY_VAL", "replay_state"),
        (XfrmAttribute.REPLAY_THRESH, "XFRMA_REPLAY_THRESH", "uint32"),
        (XfrmAttribute.ETIMER_THRESH, "XFRMA_ETIMER_THRESH", "uint32"),
        (XfrmAttribute.SRCADDR, "XFRMA_SRCADDR", "address"),
        (XfrmAttribute.ALG_AEAD, "XFRMA_ALG_AEAD", "authenticator"),
        (XfrmAttribute.ALG_AUTH_TRUNC, "XFRMA_ALG_AUTH_TRUNC", "authenticator"),
        (XfrmAttribute.MARK, "XFRMA_MARK", "mark"),
        (XfrmAttribute.REPLAY_ESN_VAL, "XFRMA_REPLAY_ESN_VAL", "replay_state_esn"),
        (XfrmAttribute.IF_ID, "XFRMA_IF_ID", "uint32"),
        (XfrmAttribute.SA_DIR, "XFRMA_SA_DIR", "uint8"),
    )

    class algorithm(nla):  # type: ignore[misc]  # noqa: N801 - pyroute2's way to name attribute types
        fields = (("value", AlgorithmField),)

    class authenticator(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", AuthenticatorField),)

    class address(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", "16s"),)

    class encapsulation(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", EncapsulationField),)

    class template(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", UserTemplateField),)

    class lifetime_current(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", LifetimeCurrentField),)

    class replay_state(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", ReplayStateField),)

    class replay_state_esn(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", ReplayStateEsnField),)

    class mark(nla):  # type: ignore[misc]  # noqa: N801
        fields = (("value", MarkField),)


class UserSaInfoMessage(_XfrmMessage):
    """NEWSA, UPDSA."""

    __slots__ = ()
    fields = (("body", UserSaInfoField),)


class UserSaIdMessage(_XfrmMessage):
    """DELSA, GETSA."""

    __slots__ = ()
    fields = (("body", UserSaIdField),)


class AeventMessage(_XfrmMessage):
    """NEWAE, GETAE."""

    __slots__ = ()
    fields = (("body", AeventIdField),)


class UserPolicyInfoMessage(_XfrmMessage):
    """NEWPOLICY, UPDPOLICY."""

    __slots__ = ()
    fields = (("body", UserPolicyInfoField),)


class UserPolicyIdMessage(_XfrmMessage):
    """DELPOLICY, GETPOLICY."""

    __slots__ = ()
    fields = (("body", UserPolicyIdField),)


class ExpireMessage(_XfrmMessage):
    """EXPIRE: an SA reached one of its limits."""

    __slots__ = ()
    fields = (("body", UserSaInfoField), ("hard", "B"), ("__pad", "7x"))


MESSAGE_CLASSES: dict[int, type[nlmsg]] = {
    XfrmMessageType.NEWSA: UserSaInfoMessage,
    XfrmMessageType.UPDSA: UserSaInfoMessage,
    XfrmMessageType.DELSA: UserSaIdMessage,
    XfrmMessageType.GETSA: UserSaIdMessage,
    XfrmMessageType.NEWAE: AeventMessage,
    XfrmMessageType.GETAE: AeventMessage,
    XfrmMessageType.NEWPOLICY: UserPolicyInfoMessage,
    XfrmMessageType.UPDPOLICY: UserPolicyInfoMessage,
    XfrmMessageType.DELPOLICY: UserPolicyIdMessage,
    XfrmMessageType.GETPOLICY: UserPolicyIdMessage,
    XfrmMessageType.EXPIRE: ExpireMessage,
}


_PLAIN = {"uint32": struct.Struct("=I"), "uint8": struct.Struct("=B"), "address": struct.Struct("=16s")}
_ATTRIBUTES = {
    name: (int(kind), (_PLAIN.get(layout) or getattr(_XfrmMessage, layout).fields[0][1]).pack)
    for kind, name, layout in _XfrmMessage.nla_map
}
_BODIES = {
    kind: (
        message.fields[0][1].layout.pack,
        bytes(sum(struct.calcsize(each) for _, each in message.fields[1:])),
    )
    for kind, message in MESSAGE_CLASSES.items()
}
"""For each message type, the function that packs its structure, and the zeros that follow it."""


def encode(
    message_type: XfrmMessageType,
    body: tuple[Any, ...],
    attributes: Sequence[tuple[str, Any]] = (),
    *,
    flags: int = 0,
) -> bytearray:
    """Build a request. Its sequence number is filled in by the socket that sends it.

    This follows the layouts above, and produces the same bytes as pyroute2 in a tenth of the time.

    Args:
        body: the NamedTuple of `uapi` that the message starts with.
        attributes: names as in `_XfrmMessage.nla_map`, with their values.
        flags: NLM_F_* beside NLM_F_REQUEST.
    """
    pack_body, zeros = _BODIES[message_type]
    packed = []
    for name, value in attributes:
        kind, pack = _ATTRIBUTES[name]
        packed.append((kind, pack(value)))
    return encode_request(message_type, pack_body(*body) + zeros, packed, flags)


def interface_attributes(interface_id: int) -> list[tuple[str, Any]]:
    """Return the attributes that tie a policy to an XFRM interface ID; none for 0."""
    return [("XFRMA_IF_ID", interface_id)] if interface_id else []


def around_selector(message: bytearray) -> tuple[bytes, bytes]:
    """Return what precedes and follows the selector of a policy message, for use with other selectors."""
    return bytes(message[: HEADER.size]), bytes(message[HEADER.size + SELECTOR.size :])
