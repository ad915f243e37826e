"""A field that is only a hint does not keep a record from an older gateway."""

from msgspec.structs import replace

from gossipsa.core.mesh.message_codec import read_message, write_message
from gossipsa.core.model.replication_messages import PutRecords
from tests.vectors import level_1


def test_route_offset_is_omitted_at_level_1() -> None:
    messages = (read_message(data)[0] for kind, data in level_1.messages() if kind == "PutRecords")
    old = next(message for message in messages if isinstance(message, PutRecords) and message.copies)
    copies = tuple(replace(copy, record=replace(copy.record, route_offset=3)) for copy in old.copies)
    new = replace(old, copies=copies)
    assert write_message(new, 1) == write_message(old, 1)
    assert read_message(write_message(new, 2)) == (new, 0)
