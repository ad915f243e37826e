"""Limits of numbers, whatever a packet may use of them."""

import errno

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.xfrm.codec.sa_messages import encode_numbers
from gossipsa.backends.kernel.xfrm.codec.sa_record import SEGMENT_BYTES_MIN, SaRecord
from gossipsa.backends.kernel.xfrm.codec.segmentation import limited, used_part
from gossipsa.backends.kernel.xfrm.codec.uapi import XFRM_INF, Encapsulation, ReplayStateEsn, UserSaInfo
from gossipsa.errors import KernelError
from tests.backends.kernel.samples import CLIENT

OUT = SaId(7, CLIENT)
CRYPTO, PACKET = 0, 4
"""XFRM_OFFLOAD_*."""


def record(
    *, sent: int, packets: int, bytes_: int = 0, offload_flags: int | None = None, **limits: int
) -> SaRecord:
    info = UserSaInfo(family=2, current_packets=packets, current_bytes=bytes_, **limits)
    replay = ReplayStateEsn(sent_low=sent & 0xFFFFFFFF, sent_high=sent >> 32)
    return SaRecord(info, replay, (), None, None, None, offload_flags)


@given(
    sent=st.integers(0, 2**31),
    packets=st.integers(0, 2**31),
    bytes_=st.integers(0, 2**50),
    room=st.integers(0, 2**24),
    data=st.data(),
)
def test_no_traffic_passes_the_limit(
    sent: int, packets: int, bytes_: int, room: int, data: st.DataObject
) -> None:
    fence = SetPacketLimit(id=OUT, soft=sent + room // 2, hard=sent + room)
    info = limited(fence, record(sent=sent, packets=packets, bytes_=bytes_, offload_flags=CRYPTO))
    used = 0
    while packets < info.hard_packets and bytes_ < info.hard_bytes:
        segments = data.draw(st.integers(1, 128), label="segments")
        size = segments * SEGMENT_BYTES_MIN
        left = min(info.hard_packets - packets, (info.hard_bytes - bytes_) // size)
        many = max(1, min(left, data.draw(st.sampled_from([1, 1000, 10**6]), label="packets like that")))
        used += segments * many
        packets += many
        bytes_ += size * many
    assert used <= room


def test_packets_are_numbers_where_none_is_cut_up() -> None:
    plain = record(sent=2**30 + 50, packets=10)._replace(encapsulation=Encapsulation())
    info = limited(SetPacketLimit(id=OUT, soft=2**30 + 60, hard=2**30 + 70), plain)
    assert (info.soft_packets, info.hard_packets) == (20, 30)
    assert (info.soft_bytes, info.hard_bytes) == (XFRM_INF, XFRM_INF)


def test_lower_limits_of_the_ike_daemon_stay() -> None:
    own = {"soft_packets": 900, "hard_packets": 2**40, "soft_bytes": 10**6, "hard_bytes": 2 * 10**6}
    fence = SetPacketLimit(id=OUT, soft=2**29, hard=2**30, keeps_lower=True)
    info = limited(fence, record(sent=2**28, packets=2**28, offload_flags=CRYPTO, **own))
    assert (info.soft_packets, info.soft_bytes, info.hard_bytes) == (900, 10**6, 2 * 10**6)
    assert info.hard_packets < 2**30


def test_allowance_is_used_as_traffic_goes_on() -> None:
    fence = SetPacketLimit(id=OUT, soft=2**31 - 10, hard=2**31 - 1)
    fresh = record(sent=2**30, packets=0, offload_flags=CRYPTO)
    fenced = fresh._replace(info=limited(fence, fresh))
    assert used_part(fence, fenced) == 0
    half = fenced.info._replace(current_bytes=fenced.info.hard_bytes // 2)
    assert used_part(fence, fenced._replace(info=half)) == pytest.approx(0.5)


def test_sa_whose_device_numbers_the_packets_is_refused() -> None:
    offloaded = record(sent=0, packets=0, offload_flags=PACKET)
    with pytest.raises(KernelError, match="hw_offload") as refused:
        limited(SetPacketLimit(id=OUT, soft=5, hard=9), offloaded)
    assert refused.value.errno == errno.EOPNOTSUPP
    with pytest.raises(KernelError, match="hw_offload"):
        encode_numbers(SetNumbers(id=OUT, sent=5), offloaded)
