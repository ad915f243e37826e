"""One client's SAs and policies as netlink messages, shaped by charon's rules. No IO.

Source: strongSwan, kernel_netlink_ipsec.c: add_sa() and get_priority().
"""

import errno
import struct
from dataclasses import dataclass, field
from functools import lru_cache
from typing import NamedTuple

from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.buffers import Blueprint, ChildSettings
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.number_setting import sequence_max
from gossipsa.backends.kernel.xfrm.codec.data_path_messages import (
    ChildShape,
    SaSelector,
    SaShape,
    encode_policies,
    encode_sa,
    is_encapsulated,
    policies_of,
)
from gossipsa.backends.kernel.xfrm.codec.sa_messages import ring_after
from gossipsa.backends.kernel.xfrm.codec.sa_record import decode_sa_record
from gossipsa.backends.kernel.xfrm.codec.segmentation import limited, may_segment
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    STATE_AF_UNSPEC,
    STATE_ESN,
    Direction,
    Selector,
    UserSaInfoField,
    XfrmAttribute,
)
from gossipsa.backends.kernel.xfrm.routing.client_routes import GuardedRoute
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import Carrier
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import PreparedPolicy
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.errors import KernelError
from gossipsa.ipsec.security_association import IpsecMode

_NO_ECN, _DECAP_DSCP, _NO_PMTU_DISCOVERY = 1, 2, 4
"""XFRM_STATE_*."""
_EXTRA_FLAGS, _SET_MARK, _SET_MARK_MASK = 24, 29, 30
"""XFRMA_*."""
_DONT_ENCAP_DSCP = 1
_NUMBER_ATTRIBUTE = struct.Struct("=HHI")
_LIFETIME_BYTES, _ADD_TIME_AT = 36, 20
"""The size of the attribute XFRMA_LTIME_VAL, and the offset of the SA's time of creation in it."""
_TIME = struct.Struct("=Q")


class EncodedSa(NamedTuple):
    """A NEWSA message. Its repr hides the keys."""

    id: SaId
    message: bytearray
    lifetime_at: int
    """Where XFRMA_LTIME_VAL begins. The replay state ends there."""
    window_packets: int
    esn: bool

    def __repr__(self) -> str:
        return f"EncodedSa({self.id})"

    def created_at(self, now_s: int) -> bytearray:
        """Return the message, with a lifetime that starts now."""
        _TIME.pack_into(self.message, self.lifetime_at + _ADD_TIME_AT, now_s)
        return self.message


@dataclass(slots=True, eq=False, repr=False)
class ClientBuffer:
    """Implements `Buffer`. The messages are listed in the order in which they are sent."""

    inbound_policies: list[bytearray] = field(default_factory=list)
    outbound_sas: list[EncodedSa] = field(default_factory=list)
    outbound_policies: list[bytearray] = field(default_factory=list)
    routes: tuple[GuardedRoute, ...] = ()
    inbound_sas: list[EncodedSa] = field(default_factory=list)

    carriers: tuple[Carrier, ...] = ()
    with_byte_limits: tuple[SetPacketLimit, ...] = ()
    """The limits that the messages express in bytes too. See `segmentation`."""
    without_byte_limits: tuple[SetPacketLimit, ...] = ()
    """The limits that would need that if the kernel began to segment."""
    is_sent: bool = False

    def set_window(self, inbound_spi: int, received: int, bitmap: tuple[int, ...]) -> None:
        for sa_id, message, end, packets, esn in self.inbound_sas:
            if sa_id.spi == inbound_spi:
                top, words = min(received, sequence_max(esn=esn)), bitmap
                if len(words) * 32 != packets:
                    change = SetNumbers(id=sa_id, received=top, window_bitmap=bitmap or None)
                    empty = (0,) * -(-packets // 32)
                    top, words = ring_after(empty, 0, change, window_packets=packets, esn=esn)
                # The fields of xfrm_replay_state_esn from `seq` on.
                fields = (top & 0xFFFF_FFFF, 0, top >> 32, packets, *words)
                struct.pack_into(f"={len(fields)}I", message, end - 4 * len(fields), *fields)


def encode_client(blueprint: Blueprint) -> ClientBuffer:
    """Encode all but the routes. Raises CallerError or KernelError."""
    state, buffer = blueprint.path.state, ClientBuffer()
    sas, in_udp = client_sas(state), is_encapsulated(state)
    limits = {each.id: each for each in blueprint.path.limits}
    numbers = {each.id: each for each in blueprint.path.numbers}
    identities = []
    for child, settings, out, back in zip(
        state.children, blueprint.settings, sas[::2], sas[1::2], strict=True
    ):
        assert settings is not None
        policies = list(policies_of(child))
        shape = ChildShape(
            _sa_shape(settings, child.mode, esn=child.esn, is_outbound=True),
            _sa_shape(settings, child.mode, esn=child.esn, is_outbound=False),
            settings.window_packets,
            tuple((settings.priority or _priority(each.selector), 0) for each in policies),
        )
        identities += [(each, settings.outbound.interface_id) for each in policies]
        for policy, message in zip(policies, encode_policies(state, child, shape), strict=True):
            is_outbound = policy.direction is Direction.OUT
            (buffer.outbound_policies if is_outbound else buffer.inbound_policies).append(
                PreparedPolicy(message)
            )
        for sa, own, limit, encoded in (
            (out, shape.outbound, limits[out.id], buffer.outbound_sas),
            (back, shape.inbound, None, buffer.inbound_sas),
        ):
            message = encode_sa(
                sa, child, shape, numbers=numbers[sa.id], limit=limit, is_encapsulated=in_udp, now_s=0
            )
            lifetime_at = len(message) - len(own.attributes) - _LIFETIME_BYTES
            encoded.append(EncodedSa(sa.id, message, lifetime_at, shape.window_packets, sa.esn))
            if limit is not None and not in_udp:
                _limit_bytes(buffer, message, limit)
        interface_id = settings.outbound.interface_id
        buffer.carriers += (Carrier(id=out.id, source=out.source, mark=None, interface_id=interface_id),)
    if len(set(identities)) < len(identities):
        raise KernelError("two CHILD_SAs share a policy, as during a rekey", errno=errno.EEXIST)
    return buffer


def _limit_bytes(buffer: ClientBuffer, message: bytearray, limit: SetPacketLimit) -> None:
    record = decode_sa_record(message, HEADER.size, len(message))
    assert record is not None
    if may_segment(record):
        counted = record._replace(info=record.info._replace(current_packets=record.sent))
        UserSaInfoField.layout.pack_into(message, HEADER.size, *limited(limit, counted))
        buffer.with_byte_limits += (limit,)
    else:
        buffer.without_byte_limits += (limit,)


@lru_cache(maxsize=256)
def _sa_shape(settings: ChildSettings, mode: IpsecMode, *, esn: bool, is_outbound: bool) -> SaShape:
    own, flags = settings.outbound if is_outbound else settings.inbound, STATE_ESN if esn else 0
    attributes: dict[int, int] = {XfrmAttribute.IF_ID: own.interface_id} if own.interface_id else {}
    if own.set_mark is not None:
        attributes[_SET_MARK], attributes[_SET_MARK_MASK] = own.set_mark
    if not settings.copies_ecn:
        flags |= _NO_ECN
    if is_outbound and not settings.copies_df:
        flags |= _NO_PMTU_DISCOVERY
    if is_outbound and not own.copies_dscp:
        attributes[_EXTRA_FLAGS] = _DONT_ENCAP_DSCP
    if not is_outbound and own.copies_dscp:
        flags |= _DECAP_DSCP
    selector = SaSelector.EVERYTHING if settings.has_ports_in_sas else SaSelector.ADDRESSES
    if mode is IpsecMode.TUNNEL:
        selector, flags = SaSelector.NOTHING, flags | STATE_AF_UNSPEC
    encoded = b"".join(_NUMBER_ATTRIBUTE.pack(_NUMBER_ATTRIBUTE.size, *each) for each in attributes.items())
    return SaShape(flags, selector, own.interface_id, encoded)


def _priority(selector: Selector) -> int:
    """Narrower selectors take precedence: by their addresses, then their protocol, then their ports."""
    address_bits = selector.source_prefix_bits + selector.destination_prefix_bits
    port_bits = int.from_bytes(selector.source_port_mask + selector.destination_port_mask).bit_count()
    return 399_999 - 512 * address_bits - 256 * bool(selector.protocol) - 4 * port_bits
