"""Copies an SA of the kernel into a NEWSA message with other keys, numbers and limits. No IO.

All other attributes are copied without being interpreted, as charon does when a client's address changes.
"""

import struct
from hmac import compare_digest
from typing import NamedTuple

from gossipsa.backends.kernel.number_setting import check_numbers
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.sa_messages import replay_attribute
from gossipsa.backends.kernel.xfrm.codec.sa_record import SaRecord, decode_sa_record
from gossipsa.backends.kernel.xfrm.codec.segmentation import check_numbering, limited
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    STATE_ESN,
    Algorithm,
    LifetimeCurrent,
    ReplayState,
    ReplayStateEsn,
    UserSaInfoField,
    XfrmAttribute,
    XfrmMessageType,
)
from gossipsa.backends.netlink.framing import split_attributes
from gossipsa.identifiers import Secret
from gossipsa.ipsec.lanes import SHARED_END, SHARED_FIRST

_KEY_OFFSETS = {XfrmAttribute.ALG_AEAD: 72, XfrmAttribute.ALG_CRYPT: 68, XfrmAttribute.ALG_AUTH_TRUNC: 72}
"""Where the key starts in each attribute, in the order of the keys in KEYMAT."""
_ALG_AUTH = 1
"""XFRMA_ALG_AUTH, in which the kernel repeats the integrity key for old programs."""
_REPLACED = frozenset((*_KEY_OFFSETS, _ALG_AUTH, XfrmAttribute.REPLAY_VAL, XfrmAttribute.REPLAY_ESN_VAL))
_ATTRIBUTE_HEADER_BYTES = 4


class SaCopy(NamedTuple):
    """Everything that the kernel reports of an SA."""

    record: SaRecord
    """Its algorithms are in the order of `keys`."""
    keys: Secret
    other_attributes: bytes

    def is_decoy_for(self, key: SaKey) -> bool:
        """Tell whether the SA has another key.

        A kernel in the lockdown mode "confidentiality" reports zeros for keys. There, an SA counts as a decoy
        unless it has done what no decoy does: accepted a packet, or got a lane's numbers. A mistake then
        costs a rekey, whereas continuing from a decoy's counter would reuse numbers.
        """
        if any(self.keys):
            return not key.matches(self.keys)
        if key.is_outbound:
            return self.record.sent < SHARED_FIRST - 1 or self.record.info.hard_packets >= SHARED_END
        return not self.record.info.current_packets


def decode_sa_copy(buffer: bytes | memoryview, start: int, end: int) -> SaCopy | None:
    """Decode a NEWSA message. None if it is not an ESP SA, or larval. Raises NetlinkFormatError."""
    record = decode_sa_record(buffer, start, end)
    if record is None:
        return None
    values, others = {}, bytearray()
    for kind, value, value_end in split_attributes(buffer, start + UserSaInfoField.layout.size, end):
        if kind in _REPLACED:
            values[kind] = buffer[value:value_end]
        else:
            others += buffer[value - _ATTRIBUTE_HEADER_BYTES : value_end]
            others += bytes(-len(others) % 4)
    shapes = tuple(shape for kind in _KEY_OFFSETS for shape in record.algorithms if shape.attribute == kind)
    keys = (values[each.attribute][_KEY_OFFSETS[each.attribute] :][: each.key_bytes] for each in shapes)
    return SaCopy(record._replace(algorithms=shapes), Secret(b"".join(keys)), bytes(others))


def encode_replacement(sa: KeyedSa, present: SaCopy) -> bytearray:
    """Encode the NEWSA that takes the place of `present`.

    Raises:
        KernelError: see `check_numbers` and `check_numbering`.
    """
    record, keys = present.record, bytes(sa.key.derive(len(present.keys)))
    if any(present.keys) and not compare_digest(keys, present.keys):
        record = record._replace(replay=_unused(record.replay))
    check_numbering(record)
    check_numbers(sa.numbers, kernel_sent=record.sent, esn=bool(record.info.flags & STATE_ESN))
    replay_name, replay = replay_attribute(sa.numbers, record)
    # The packet counter starts at the sequence number, so the packet limit caps the sequence number.
    packets = record.info.current_packets if sa.numbers.sent is None else sa.numbers.sent
    info = record.info._replace(current_packets=packets, acquire_sequence=0)
    if sa.limit is not None:
        info = limited(sa.limit, record._replace(info=info, replay=replay))
    attributes: list[tuple[str, object]] = [
        (replay_name, replay),
        ("XFRMA_LTIME_VAL", LifetimeCurrent(info.current_bytes, packets, info.add_time_s, info.use_time_s)),
    ]
    for shape in record.algorithms:
        key, keys = Secret(keys[: shape.key_bytes]), keys[shape.key_bytes :]
        attributes.append((f"XFRMA_{shape.attribute.name}", Algorithm(shape.name, key, shape.icv_bits)))
    message = encode(XfrmMessageType.NEWSA, info, attributes) + present.other_attributes
    struct.pack_into("=I", message, 0, len(message))
    return message


def _unused(replay: ReplayState | ReplayStateEsn) -> ReplayState | ReplayStateEsn:
    """Return an empty replay state of the same size: numbers under another key do not count."""
    if isinstance(replay, ReplayState):
        return ReplayState()
    return ReplayStateEsn(words=(0,) * len(replay.words), window_packets=replay.window_packets)
