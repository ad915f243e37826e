"""Encodes the XFRM messages that add and change SAs."""

import os
from typing import Any

from gossipsa.backends.kernel.backend import NewSa, SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.number_setting import check_numbers, merge_window
from gossipsa.backends.kernel.xfrm.codec.algorithms import algorithm_attributes
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.sa_record import SaRecord, ring_of_legacy_bitmap
from gossipsa.backends.kernel.xfrm.codec.segmentation import check_numbering, limited
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    STATE_AF_UNSPEC,
    STATE_ESN,
    AeventId,
    Algorithm,
    Encapsulation,
    LifetimeCurrent,
    Mode,
    ReplayState,
    ReplayStateEsn,
    UserSaId,
    UserSaInfo,
    UserSaInfoField,
    XfrmAttribute,
    XfrmMessageType,
    family_of,
    pack_address,
)
from gossipsa.backends.netlink.framing import HEADER, NLM_F_REPLACE
from gossipsa.ipsec.replay_window import ReplayWindow
from gossipsa.ipsec.security_association import IpsecMode

_LEGACY_WINDOW_PACKETS = 32
_U32 = 0xFFFFFFFF
_MODES = {IpsecMode.TRANSPORT: Mode.TRANSPORT, IpsecMode.TUNNEL: Mode.TUNNEL, IpsecMode.BEET: Mode.BEET}
_ATTRIBUTE_NAMES = {
    XfrmAttribute.ALG_AEAD: "XFRMA_ALG_AEAD",
    XfrmAttribute.ALG_AUTH_TRUNC: "XFRMA_ALG_AUTH_TRUNC",
    XfrmAttribute.ALG_CRYPT: "XFRMA_ALG_CRYPT",
}


def sa_identity(sa_id: SaId) -> UserSaId:
    """Convert an `SaId` to an xfrm_usersa_id."""
    return UserSaId(
        destination=pack_address(sa_id.destination),
        spi=sa_id.spi.to_bytes(4, "big"),
        family=family_of(sa_id.destination),
    )


def encode_soft_expiry(record: SaRecord) -> bytearray:
    """Encode a soft EXPIRE. The `hard` flag is omitted, so the SA remains usable."""
    return encode(
        XfrmMessageType.EXPIRE, record.info, [] if record.mark is None else [("XFRMA_MARK", record.mark)]
    )


def encode_hard_expiry(record: SaRecord) -> bytearray:
    """Encode a hard EXPIRE. The kernel deletes the SA, and notifies the IKE daemon."""
    message = encode_soft_expiry(record)
    message[HEADER.size + UserSaInfoField.layout.size] = 1
    return message


def encode_numbers(change: SetNumbers, record: SaRecord) -> bytearray:
    """Encode the NEWAE that sets an SA's replay state, and its packet counter if `sent` is given.

    Raises:
        KernelError: see `check_numbers` and `check_numbering`.
    """
    info = record.info
    check_numbering(record)
    check_numbers(change, kernel_sent=record.sent, esn=bool(info.flags & STATE_ESN))
    attributes: list[tuple[str, Any]] = [replay_attribute(change, record)]
    if change.sent is not None:
        # The kernel copies all four fields, and a wrong add time would make the SA expire.
        current = LifetimeCurrent(info.current_bytes, change.sent, info.add_time_s, info.use_time_s)
        attributes.append(("XFRMA_LTIME_VAL", current))
    if record.mark is not None:
        attributes.append(("XFRMA_MARK", record.mark))
    body = AeventId(
        destination=info.destination,
        spi=info.spi,
        family=info.family,
        source=info.source,
        reqid=info.reqid,
    )
    return encode(XfrmMessageType.NEWAE, body, attributes, flags=NLM_F_REPLACE)


def replay_attribute(change: SetNumbers, record: SaRecord) -> tuple[str, ReplayState | ReplayStateEsn]:
    """Return the attribute with an SA's replay state after a change."""
    if isinstance(record.replay, ReplayStateEsn):
        return "XFRMA_REPLAY_ESN_VAL", _replay_esn_after(change, record.replay, record.info.flags)
    return "XFRMA_REPLAY_VAL", _replay_after(change, record.replay)


def _replay_esn_after(change: SetNumbers, replay: ReplayStateEsn, flags: int) -> ReplayStateEsn:
    received = replay.received_high << 32 | replay.received_low
    words = replay.words
    if change.received is not None:
        received, words = ring_after(
            words,
            received,
            change,
            window_packets=replay.window_packets,
            esn=bool(flags & STATE_ESN),
        )
    sent = replay.sent_high << 32 | replay.sent_low if change.sent is None else change.sent
    return ReplayStateEsn(
        words=words,
        sent_low=sent & _U32,
        received_low=received & _U32,
        sent_high=sent >> 32,
        received_high=received >> 32,
        window_packets=replay.window_packets,
    )


def _replay_after(change: SetNumbers, replay: ReplayState) -> ReplayState:
    received, bitmap = replay.received, replay.bitmap
    if change.received is not None:
        ring = ring_of_legacy_bitmap(bitmap, received)
        received, (ring,) = ring_after(
            (ring,), received, change, window_packets=_LEGACY_WINDOW_PACKETS, esn=False
        )
        window = ReplayWindow.from_ring(
            (ring,), top_sequence=received, window_packets=_LEGACY_WINDOW_PACKETS, extended=False
        )
        bitmap = window.bitmap
    return ReplayState(replay.sent if change.sent is None else change.sent, received, bitmap)


def ring_after(
    words: tuple[int, ...], received: int, change: SetNumbers, *, window_packets: int, esn: bool
) -> tuple[int, tuple[int, ...]]:
    """Return the highest number received and the bitmap after a change that sets `received`.

    Args:
        words, received: the SA's current bitmap and highest received number.
        window_packets: 0 for an SA without replay protection.
    """
    assert change.received is not None
    if window_packets == 0:
        return max(received, change.received), words
    used = -(-window_packets // 32)
    if received == 0 and change.window_bitmap is None and change.received >= window_packets:
        # The usual case, a new owner's fresh SA: all numbers up to `received` count as seen.
        full = (1 << window_packets) - 1
        ring = tuple(full >> 32 * index & _U32 for index in range(used))
    else:
        current = ReplayWindow.from_ring(
            words[:used], top_sequence=received, window_packets=window_packets, extended=esn
        )
        merged = merge_window(current, change.received, change.window_bitmap)
        received, ring = merged.top_sequence, merged.to_ring()
    # The kernel's bitmap may be longer than the window needs, and its length must not change.
    return max(received, change.received), ring + (0,) * (len(words) - used)


def encode_packet_limit(change: SetPacketLimit, record: SaRecord) -> bytearray:
    """Encode the UPDSA that sets an SA's packet limits.

    On a live SA the kernel ignores the keys and changes the lifetimes. The message must still repeat the
    algorithms, the encapsulation (whose ports the kernel overwrites) and the fields that identify the SA.

    Raises:
        KernelError: see `check_numbering`.
    """
    info = limited(change, record)._replace(acquire_sequence=0)
    attributes: list[tuple[str, Any]] = [
        (
            _ATTRIBUTE_NAMES[shape.attribute],
            Algorithm(shape.name, os.urandom(shape.key_bytes), shape.icv_bits),
        )
        for shape in record.algorithms
    ]
    if isinstance(record.replay, ReplayStateEsn):
        blank = ReplayStateEsn(
            words=(0,) * len(record.replay.words), window_packets=record.replay.window_packets
        )
        attributes.append(("XFRMA_REPLAY_ESN_VAL", blank))
    if record.encapsulation is not None:
        attributes.append(("XFRMA_ENCAP", record.encapsulation))
    if record.mark is not None:
        attributes.append(("XFRMA_MARK", record.mark))
    if record.direction is not None:
        # Since Linux 6.10, UPDSA must repeat the direction, while NEWAE rejects it.
        attributes.append(("XFRMA_SA_DIR", record.direction))
    return encode(XfrmMessageType.UPDSA, info, attributes)


def encode_new_sa(sa: NewSa, *, window_packets: int, now_s: int) -> bytearray:
    """Encode the NEWSA that installs an SA.

    Args:
        now_s: seconds since the epoch, for the time of creation.

    Raises:
        KernelError: EOPNOTSUPP for a transform without a kernel algorithm.
    """
    flags = STATE_ESN if sa.esn else 0
    if sa.mode is IpsecMode.TUNNEL:
        flags |= STATE_AF_UNSPEC
    info = UserSaInfo(
        destination=pack_address(sa.id.destination),
        spi=sa.id.spi.to_bytes(4, "big"),
        source=pack_address(sa.source),
        hard_packets=sa.packet_limit,
        reqid=sa.reqid,
        family=family_of(sa.id.destination),
        mode=_MODES[sa.mode],
        flags=flags,
    )
    attributes = algorithm_attributes(
        encryption=sa.encryption,
        encryption_key=sa.encryption_key,
        integrity=sa.integrity,
        integrity_key=sa.integrity_key,
    )
    fresh = ReplayStateEsn(words=(0,) * -(-window_packets // 32), window_packets=window_packets)
    numbers = SetNumbers(id=sa.id, sent=sa.sent, received=sa.received)
    check_numbers(numbers, kernel_sent=0, esn=sa.esn)
    attributes.append(("XFRMA_REPLAY_ESN_VAL", _replay_esn_after(numbers, fresh, flags)))
    attributes.append(("XFRMA_LTIME_VAL", LifetimeCurrent(0, sa.sent, now_s, 0)))
    if sa.encapsulation is not None:
        source_port, destination_port = sa.encapsulation
        attributes.append(
            (
                "XFRMA_ENCAP",
                Encapsulation(
                    source_port=source_port.to_bytes(2, "big"),
                    destination_port=destination_port.to_bytes(2, "big"),
                ),
            )
        )
    return encode(XfrmMessageType.NEWSA, info, attributes)
