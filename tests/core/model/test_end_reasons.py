import msgspec
import pytest

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.wire.codec import Decoder

CLIENT = bytes(16)


@pytest.mark.parametrize(
    ("appended", "reason"),
    [((), EndReason.UNKNOWN), ((4,), EndReason.DISCONNECT), ((200,), EndReason.UNKNOWN)],
    ids=["previous release", "this release", "later release"],
)
def test_end_of_any_release_is_decoded(appended, reason):
    data = msgspec.msgpack.encode((CLIENT, EndKind.ORDERED, None, *appended))
    assert Decoder(SessionEnd).decode(data) == SessionEnd(CLIENT, EndKind.ORDERED, reason=reason)


def test_each_reason_has_its_own_text():
    assert len({reason.text for reason in EndReason}) == len(EndReason)
