"""What a gateway of a lower level cannot read is not said to it; what is said there has the old form."""

from __future__ import annotations

from enum import IntEnum
from typing import ClassVar

import msgspec
import pytest

from gossipsa.core.mesh.mesh_message import METADATA_DECODER, GatewayMetadata, Gossip, MeshMessage
from gossipsa.core.mesh.message_codec import read_message, write_message
from gossipsa.core.swim.messages import Ping, SwimPacket
from gossipsa.wire.codec import Decoder, MessageDecodeError, Value, encode
from gossipsa.wire.levels import LEVEL, NotAtLevelError, encode_at, fits, kinds_in
from tests.vectors import level_1

BOOT = bytes(16)


class Colour(IntEnum):
    RED = 1
    GREEN = 2

    @property
    def new_at(self) -> int:
        return 2 if self is Colour.GREEN else 1


class Part(Value, frozen=True):
    FIELDS_AT: ClassVar[dict[int, int]] = {1: 2}

    name: str
    colour: Colour = Colour.RED
    weight: int = 0
    owner: str | None = None


class Parts(Value, frozen=True, tag=7):
    parts: tuple[Part, ...]
    spare: Part | None = None


class Novelty(Value, frozen=True, tag=8):
    NEW_AT: ClassVar[int] = 2

    number: int


class OldPart(Value, frozen=True, forbid_unknown_fields=True):
    """As the older release declares it."""

    name: str
    colour: int = 1


class OldParts(Value, frozen=True, tag=7, forbid_unknown_fields=True):
    parts: tuple[OldPart, ...]
    spare: OldPart | None = None


def test_an_older_gateway_gets_what_it_knows_in_the_form_that_it_knows() -> None:
    parts = Parts(parts=(Part(name="a"), Part(name="b", colour=Colour.RED)), spare=Part(name="c"))
    old = OldParts(parts=(OldPart(name="a"), OldPart(name="b")), spare=OldPart(name="c"))
    assert encode_at(parts, 1) == encode(old)
    assert fits(parts, 1)
    assert encode_at(parts, 2) == encode(parts) != encode(old)


@pytest.mark.parametrize(
    "part", [Part(name="a", weight=1), Part(name="a", owner="x"), Part(name="a", colour=Colour.GREEN)]
)
def test_what_an_older_gateway_cannot_hold_is_not_cut_short(part: Part) -> None:
    parts = Parts(parts=(part,))
    assert not fits(parts, 1)
    assert fits(parts, 2)
    with pytest.raises(NotAtLevelError):
        encode_at(parts, 1)


def test_a_new_message_does_not_exist_at_an_older_level() -> None:
    assert not fits(Novelty(number=1), 1)
    assert fits(Novelty(number=1), 2)


def test_fields_of_a_later_release_are_skipped() -> None:
    decoder: Decoder[OldParts] = Decoder(
        msgspec.defstruct("OldParts", [("parts", tuple)], bases=(Value,), tag=7)
    )
    assert decoder.decode(encode(Parts(parts=()))).parts == ()


@pytest.mark.parametrize(("kind", "data"), list(level_1.messages()))
def test_messages_of_the_released_level_1_are_read_and_written_in_their_bytes(kind: str, data: bytes) -> None:
    if kind == GatewayMetadata.__name__:
        assert encode_at(METADATA_DECODER.decode(data), 1) == data
        return
    message, skipped = read_message(data)
    assert type(message).__name__ == kind
    assert skipped == 0
    assert message is not None
    assert write_message(message, 1) == data


def test_no_value_that_travels_minds_a_field_of_a_later_release() -> None:
    strict = {
        kind.__name__
        for kind in kinds_in(MeshMessage) | kinds_in(GatewayMetadata)
        if issubclass(kind, msgspec.Struct) and kind.__struct_config__.forbid_unknown_fields
    }
    assert strict == set()


def test_fields_that_an_older_release_lacks_have_defaults() -> None:
    for kind in kinds_in(MeshMessage):
        if issubclass(kind, msgspec.Struct):
            fields = msgspec.structs.fields(kind)
            for count in kind.__dict__.get("FIELDS_AT", {}).values():
                assert all(field.default is not msgspec.NODEFAULT for field in fields[count:]), kind


def test_unknown_messages_are_skipped_one_by_one() -> None:
    packet = [BOOT, [[1, 5], [99, "new"], [7, 3, False, "new field"]], [], "new field"]
    message, skipped = read_message(encode([1, packet]))
    assert isinstance(message, Gossip)
    assert [type(part).__name__ for part in message.packet.messages] == ["Ping", "StateRequest"]
    assert skipped == 1
    assert read_message(encode([99, "new"])) == (None, 1)


def test_what_is_malformed_is_refused_with_unknown_messages_beside_it() -> None:
    for malformed in ([1, [BOOT, [[99], [1, -1]]]], [2, 3], [1], [], [1, [BOOT, [[1, 1]] * 300]], ["x"]):
        with pytest.raises(MessageDecodeError):
            read_message(encode(malformed))


def test_gossip_of_our_own_level_is_one_encoding() -> None:
    gossip = Gossip(packet=SwimPacket(boot=BOOT, messages=(Ping(sequence=1),)))
    assert write_message(gossip, LEVEL) == write_message(gossip, 1) == encode(gossip)
