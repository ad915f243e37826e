"""Messages and fields of a later release are skipped."""

import msgspec
import pytest

from gossipsa.core.mesh.mesh_message import GatewayMetadata, Gossip, MeshMessage, OfferTrust
from gossipsa.core.mesh.message_codec import read_message
from gossipsa.wire.codec import MessageDecodeError, encode
from tests.protocol_tables import kinds_in

BOOT = bytes(16)


def test_fields_of_a_later_release_are_skipped() -> None:
    assert read_message(encode([40, 7, "new"])) == (OfferTrust(7), 0)


def test_no_value_that_travels_minds_a_field_of_a_later_release() -> None:
    strict = {
        kind.__name__
        for kind in kinds_in(MeshMessage) | kinds_in(GatewayMetadata)
        if issubclass(kind, msgspec.Struct) and kind.__struct_config__.forbid_unknown_fields
    }
    assert strict == set()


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
