"""Encodes and decodes mesh messages, skipping those that a later version has added."""

from typing import Annotated, get_args

import msgspec
from msgspec import Meta

from gossipsa.core.mesh.mesh_message import MESSAGE_DECODER, Gossip, MeshMessage
from gossipsa.core.swim.messages import MESSAGES_MAX, Message
from gossipsa.wire.codec import Decoder, MessageDecodeError, encode


class _AnyMessage(msgspec.Struct, frozen=True, array_like=True):
    """The start of any message: its tag."""

    kind: int


class _AnyPacket(msgspec.Struct, frozen=True, array_like=True):
    """A `SwimPacket`, with its messages still encoded."""

    boot: msgspec.Raw
    messages: Annotated[tuple[msgspec.Raw, ...], Meta(max_length=MESSAGES_MAX)] = ()
    updates: msgspec.Raw = msgspec.Raw(b"\x90")


class _AnyGossip(msgspec.Struct, frozen=True, array_like=True):
    kind: int
    packet: _AnyPacket


_KIND_DECODER: Decoder[_AnyMessage] = Decoder(_AnyMessage)
_GOSSIP_DECODER: Decoder[_AnyGossip] = Decoder(_AnyGossip)


_GOSSIP_KIND = Gossip.__struct_config__.tag
_KINDS = frozenset(kind.__struct_config__.tag for kind in get_args(MeshMessage))
_SWIM_KINDS = frozenset(kind.__struct_config__.tag for kind in get_args(Message))


def write_message(message: MeshMessage) -> bytes:
    """Encode a message as the payload of one packet."""
    return encode(message)


def read_message(payload: bytes) -> tuple[MeshMessage | None, int]:
    """Decode a message, skipping unknown kinds. Returns the message, if any, and the number skipped.

    Raises:
        MessageDecodeError: the payload is malformed.
    """
    try:
        return MESSAGE_DECODER.decode(payload), 0
    except MessageDecodeError:
        kind = _KIND_DECODER.decode(payload).kind
        if kind not in _KINDS:
            return None, 1
        if kind != _GOSSIP_KIND:
            raise
    return _read_gossip(payload)


def _read_gossip(payload: bytes) -> tuple[MeshMessage, int]:
    gossip = _GOSSIP_DECODER.decode(payload)
    messages = gossip.packet.messages
    known = tuple(message for message in messages if _KIND_DECODER.decode(message).kind in _SWIM_KINDS)
    packet = msgspec.structs.replace(gossip.packet, messages=known)
    return MESSAGE_DECODER.decode(encode(_AnyGossip(gossip.kind, packet))), len(messages) - len(known)
