"""Decodes the kernel's NEWSA messages, without their keys.

`decode_kernel_sa` is the fast decoder, for the fields that each reading of the counters needs.
`decode_sa_record` reads everything that is needed to change an SA with UPDSA or NEWAE.
"""

import struct
from functools import lru_cache
from typing import NamedTuple

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.xfrm.codec.offload_modules import had_segmentation
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    ALGORITHM_NAME_BYTES,
    IPPROTO_ESP,
    OFFLOAD_PACKET,
    STATE_ESN,
    XFRM_INF,
    Encapsulation,
    EncapsulationField,
    Mark,
    MarkField,
    Mode,
    ReplayState,
    ReplayStateEsn,
    ReplayStateEsnField,
    ReplayStateField,
    UserSaInfo,
    UserSaInfoField,
    XfrmAttribute,
    unpack_address,
)
from gossipsa.backends.netlink.framing import ATTRIBUTE, NetlinkFormatError, split_attributes
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import IpsecMode

Buffer = bytes | bytearray | memoryview

_MODE_IPTFS = 5  # XFRM_MODE_IPTFS: Linux 6.14 and later
_MODES: dict[int, IpsecMode] = {
    Mode.TRANSPORT: IpsecMode.TRANSPORT,
    Mode.TUNNEL: IpsecMode.TUNNEL,
    Mode.BEET: IpsecMode.BEET,
    # IP-TFS is a tunnel mode with padded packets.
    _MODE_IPTFS: IpsecMode.TUNNEL,
}
_INFO_BYTES = UserSaInfoField.layout.size
_ALGORITHM = struct.Struct(f"={ALGORITHM_NAME_BYTES}sI")
_AUTHENTICATOR = struct.Struct(f"={ALGORITHM_NAME_BYTES}sII")

# usersa_info at the offsets of its layout: destination, SPI, protocol, source, hard limits of bytes and of
# packets, bytes, packets, reqid, family, mode, replay window, flags; all else is skipped.
_MINIMAL = struct.Struct("=56x16s4sB3x16s8xQ8xQ32xQQ32xIHBBB7x")
assert _MINIMAL.size == 224
_ALGORITHMS = frozenset(
    int(kind) for kind in (XfrmAttribute.ALG_AEAD, XfrmAttribute.ALG_AUTH_TRUNC, XfrmAttribute.ALG_CRYPT)
)
_REPLAY_ESN = int(XfrmAttribute.REPLAY_ESN_VAL)
_REPLAY = int(XfrmAttribute.REPLAY_VAL)
_REPLAYS = frozenset((_REPLAY, _REPLAY_ESN))
_ENCAP = int(XfrmAttribute.ENCAP)
_UDP_PORTS = struct.Struct("!2xHH")
_MARK = int(XfrmAttribute.MARK)
_OFFLOAD_DEV = 28  # XFRMA_OFFLOAD_DEV
_OFFLOAD = struct.Struct("=iB")
_LEGACY_WINDOW_PACKETS = 32

_address = lru_cache(maxsize=1 << 16)(unpack_address)


SEGMENT_BYTES_MIN = 512
"""The assumed minimum size of a segment, for packets that are segmented after XFRM. See `segmentation`."""


class AlgorithmShape(NamedTuple):
    """An SA's algorithm, without the key."""

    attribute: XfrmAttribute
    name: bytes
    key_bytes: int
    icv_bits: int


class SaRecord(NamedTuple):
    """The fields of an SA that a message must repeat to change it."""

    info: UserSaInfo
    replay: ReplayState | ReplayStateEsn
    algorithms: tuple[AlgorithmShape, ...]
    encapsulation: Encapsulation | None
    mark: Mark | None
    direction: int | None
    """XFRMA_SA_DIR: kernels from 6.10 on."""
    offload_flags: int | None = None
    """XFRM_OFFLOAD_*, if a network device encrypts."""

    @property
    def id(self) -> SaId:
        return SaId(int.from_bytes(self.info.spi, "big"), _address(self.info.destination, self.info.family))

    @property
    def sent(self) -> int:
        return self.replay.sent if isinstance(self.replay, ReplayState) else sent_of(self.replay)


def sent_of(replay: ReplayStateEsn) -> int:
    """Return the 64-bit outbound sequence number (oseq)."""
    return replay.sent_high << 32 | replay.sent_low


def ring_of_legacy_bitmap(bitmap: int, received: int) -> int:
    """Turn xfrm_replay_state's bitmap (bit i is `received` - i) into the ring of xfrm_replay_state_esn."""
    turned = int(f"{bitmap:032b}"[::-1], 2)
    shift = received % _LEGACY_WINDOW_PACKETS
    return (turned << shift | turned >> (_LEGACY_WINDOW_PACKETS - shift)) & 0xFFFFFFFF


def decode_kernel_sa(buffer: Buffer, start: int, end: int) -> KernelSa | None:
    """Decode a NEWSA message of a dump. Returns None if the SA is not ESP, or is larval (has no key yet).

    Args:
        start, end: offsets of the message's payload.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    try:
        (
            destination,
            spi,
            protocol,
            source,
            hard_bytes,
            hard_packets,
            current_bytes,
            packets,
            reqid,
            family,
            kernel_mode,
            window_packets,
            flags,
        ) = _MINIMAL.unpack_from(buffer[start : start + _INFO_BYTES])
        mode = _MODES.get(kernel_mode)
        if protocol != IPPROTO_ESP or mode is None:
            return None
        sent = received = 0
        words: tuple[int, ...] = ()
        udp_ports: tuple[int, ...] = ()
        is_larval, is_offloaded = True, False
        offset = start + _INFO_BYTES
        while offset < end:
            length, kind = ATTRIBUTE.unpack_from(buffer, offset)
            if not 4 <= length <= end - offset:
                raise NetlinkFormatError("netlink attribute has a wrong length")
            if kind in _ALGORITHMS:
                is_larval = False
            elif kind == _ENCAP:
                udp_ports = _UDP_PORTS.unpack_from(buffer, offset + 4)
            elif kind == _REPLAY_ESN:
                replay = _decode_replay_esn(buffer, offset + 4, offset + length)
                words, window_packets = replay.words, replay.window_packets
                sent = replay.sent_high << 32 | replay.sent_low
                received = replay.received_high << 32 | replay.received_low
            elif kind == _REPLAY:
                sent, received, bitmap = ReplayStateField.layout.unpack_from(buffer, offset + 4)
                words = (ring_of_legacy_bitmap(bitmap, received),)
            elif kind == _OFFLOAD_DEV:
                is_offloaded = bool(_OFFLOAD.unpack_from(buffer, offset + 4)[1] & OFFLOAD_PACKET)
            offset += (length + 3) & ~3
        if is_larval:
            return None
        packet_limit = hard_packets
        if hard_packets != XFRM_INF:
            packet_limit = max(0, sent + hard_packets - packets)
            if hard_bytes != XFRM_INF and not udp_ports and had_segmentation(family):
                # With segmentation, half of the remaining numbers are expressed as a byte limit.
                packet_limit += max(0, hard_bytes - current_bytes) // SEGMENT_BYTES_MIN
        return KernelSa(
            id=SaId(int.from_bytes(spi, "big"), _address(destination, family)),
            source=_address(source, family),
            mode=mode,
            esn=bool(flags & STATE_ESN),
            reqid=reqid,
            sent=sent,
            received=received,
            window_bitmap=words,
            packets=packets,
            packet_limit=packet_limit,
            octets=current_bytes,
            udp_ports=udp_ports,
            has_window=window_packets > 0,
            is_offloaded=is_offloaded,
        )
    except struct.error as error:
        raise NetlinkFormatError("SA in a netlink dump is truncated") from error


def decode_sa_record(buffer: Buffer, start: int, end: int) -> SaRecord | None:
    """Decode a NEWSA message of a dump, all but the keys. None if it is not an ESP SA, or larval.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    info = decode_usersa_info(buffer, start, end)
    if info.protocol != IPPROTO_ESP:
        return None
    replay: ReplayState | ReplayStateEsn = ReplayState()
    algorithms: list[AlgorithmShape] = []
    encapsulation = mark = direction = offload_flags = None
    try:
        for kind, value, value_end in split_attributes(buffer, start + _INFO_BYTES, end):
            match kind:
                case XfrmAttribute.REPLAY_ESN_VAL:
                    replay = _decode_replay_esn(buffer, value, value_end)
                case XfrmAttribute.REPLAY_VAL:
                    replay = ReplayState(*ReplayStateField.layout.unpack_from(buffer, value))
                case XfrmAttribute.ALG_AEAD | XfrmAttribute.ALG_AUTH_TRUNC:
                    name, key_bits, icv_bits = _AUTHENTICATOR.unpack_from(buffer, value)
                    algorithms.append(_shape(kind, name, key_bits, icv_bits))
                case XfrmAttribute.ALG_CRYPT:
                    name, key_bits = _ALGORITHM.unpack_from(buffer, value)
                    algorithms.append(_shape(kind, name, key_bits, 0))
                case XfrmAttribute.ENCAP:
                    encapsulation = Encapsulation(*EncapsulationField.layout.unpack_from(buffer, value))
                case XfrmAttribute.MARK:
                    mark = Mark(*MarkField.layout.unpack_from(buffer, value))
                case XfrmAttribute.SA_DIR:
                    (direction,) = struct.unpack_from("=B", buffer, value)
                case _ if kind == _OFFLOAD_DEV:
                    _, offload_flags = _OFFLOAD.unpack_from(buffer, value)
    except struct.error as error:
        raise NetlinkFormatError("attribute of an SA is truncated") from error
    if not algorithms:
        return None
    return SaRecord(info, replay, tuple(algorithms), encapsulation, mark, direction, offload_flags)


def decode_mark(buffer: Buffer, start: int, end: int) -> tuple[SaId, Mark] | None:
    """Decode only the ID and mark of a NEWSA message. Returns None if the SA has no mark.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    for kind, value, _ in split_attributes(buffer, start + _INFO_BYTES, end):
        if kind == _MARK:
            info = decode_usersa_info(buffer, start, end)
            try:
                mark = Mark(*MarkField.layout.unpack_from(buffer, value))
            except struct.error as error:
                raise NetlinkFormatError("mark of an SA is truncated") from error
            return SaId(int.from_bytes(info.spi, "big"), _address(info.destination, info.family)), mark
        if kind in _REPLAYS:
            # The kernel puts the replay state after the mark, so there is none.
            return None
    return None


def decode_usersa_info(buffer: Buffer, start: int, end: int) -> UserSaInfo:
    """Decode the structure that NEWSA and EXPIRE messages begin with.

    Raises:
        NetlinkFormatError: truncated.
    """
    if end - start < _INFO_BYTES:
        raise NetlinkFormatError("SA in a netlink dump is truncated")
    return UserSaInfo(*UserSaInfoField.layout.unpack_from(buffer, start))


def _decode_replay_esn(buffer: Buffer, start: int, end: int) -> ReplayStateEsn:
    fixed = ReplayStateEsnField.layout.size
    if end - start < fixed:
        raise NetlinkFormatError("replay state is truncated")
    count, *numbers = ReplayStateEsnField.layout.unpack_from(buffer, start)
    if count > (end - start - fixed) // 4:
        raise NetlinkFormatError("replay bitmap is truncated")
    words = struct.unpack_from(f"={count}I", buffer, start + fixed)
    return ReplayStateEsn(words, *numbers)


def _shape(kind: int, name: bytes, key_bits: int, icv_bits: int) -> AlgorithmShape:
    return AlgorithmShape(XfrmAttribute(kind), name.rstrip(b"\0"), (key_bits + 7) // 8, icv_bits)


def address_of(packed: bytes, family: int) -> IpAddress:
    """Decode an xfrm_address_t, with a cache of the address objects."""
    return _address(packed, family)
