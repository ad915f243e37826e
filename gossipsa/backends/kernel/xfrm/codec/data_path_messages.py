"""Encodes a client's SAs and policies as charon installs them. No IO.

The record determines addresses, keys and selectors. The rest depends on charon's configuration, which VICI
does not reveal, and is given as a `ChildShape`. Source: strongSwan, kernel_netlink_ipsec.c and child_sa.c.
"""

import struct
from collections.abc import Hashable, Iterator
from enum import Enum
from functools import lru_cache
from socket import IPPROTO_ESP, IPPROTO_ICMP, IPPROTO_ICMPV6
from typing import Any, NamedTuple

from gossipsa.backends.kernel.backend import NewSa, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.data_paths import own_reqid
from gossipsa.backends.kernel.number_setting import check_numbers
from gossipsa.backends.kernel.prefix import covering_prefix
from gossipsa.backends.kernel.xfrm.codec.algorithms import algorithm_attributes
from gossipsa.backends.kernel.xfrm.codec.messages import around_selector, encode, interface_attributes
from gossipsa.backends.kernel.xfrm.codec.sa_messages import ring_after
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    SELECTOR,
    XFRM_INF,
    Direction,
    Encapsulation,
    LifetimeCurrent,
    Mode,
    ReplayStateEsn,
    Selector,
    UserPolicyInfo,
    UserSaInfo,
    UserTemplate,
    UserTemplateField,
    XfrmMessageType,
    family_of,
    pack_address,
    pack_prefix,
)
from gossipsa.ipsec.security_association import MOBILITY_HEADER, ChildSa, ClientState, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector

_MODES = {IpsecMode.TUNNEL: Mode.TUNNEL, IpsecMode.TRANSPORT: Mode.TRANSPORT}
_NAT_CONDITIONS = 0b1111
"""charon uses ESP in UDP if any of its four NAT conditions is set."""
_ALL_PORTS = (0, 65_535)
_WITHOUT_PORTS = frozenset({IPPROTO_ICMP, IPPROTO_ICMPV6, MOBILITY_HEADER})
"""Protocols whose selectors encode message types in place of ports."""
_LIFETIME_S = 3_600
"""Ends an SA that the IKE daemon never gets, because gossipsa was stopped for good."""
_U32 = 0xFFFF_FFFF
_LENGTH = struct.Struct("=I")


class SaSelector(Enum):
    """How much of the first policy's selector an SA has. Only SAs in transport mode have one."""

    NOTHING = 0
    ADDRESSES = 1
    EVERYTHING = 2


class SaShape(NamedTuple):
    """The configured properties of an SA."""

    flags: int
    selector: SaSelector
    interface_id: int
    attributes: bytes
    """Encoded attributes that are copied unchanged, such as the interface ID and the output mark."""


class ChildShape(NamedTuple):
    """The configured properties of a CHILD_SA."""

    outbound: SaShape
    inbound: SaShape
    window_packets: int
    policies: tuple[tuple[int, int], ...]
    """The priority and flags of each policy, in the order of `policies_of`."""


class Policy(NamedTuple):
    """Identifies one of a CHILD_SA's policies."""

    direction: Direction
    selector: Selector


def kind_of(state: ClientState) -> Hashable | None:
    """Return a value that is equal for clients whose shapes are equal; None for an unsupported client."""
    children = []
    for child in state.children:
        local, remote = tuple(map(_form, child.local_selectors)), tuple(map(_form, child.remote_selectors))
        if child.mode not in _MODES or not local or not remote or None in local or None in remote:
            return None
        cipher = (child.encryption, child.encryption_key_bits, child.integrity, child.esn)
        children.append((child.name, child.mode, cipher, local, remote))
    ike_sa = state.ike_sa
    kind = (ike_sa.connection, is_encapsulated(state), ike_sa.local.address.version, *children)
    return kind if children else None


def is_encapsulated(state: ClientState) -> bool:
    """Tell whether charon would encapsulate the client's ESP in UDP."""
    return bool(state.ike_sa.conditions & _NAT_CONDITIONS)


def policies_of(child: ChildSa) -> Iterator[Policy]:
    """Yield the policies of a CHILD_SA of a supported client, each inbound one before its outbound one."""
    for local in child.local_selectors:
        for remote in child.remote_selectors:
            protocols = {local.protocol, remote.protocol} - {0}
            if type(local.start) is not type(remote.start) or len(protocols) > 1:
                continue
            family, protocol = family_of(local.start), max(protocols, default=0)
            here, there = _end(local), _end(remote)
            inbound = _selector(there, here, family, protocol)
            yield Policy(Direction.IN, inbound)
            if child.mode is IpsecMode.TUNNEL:
                yield Policy(Direction.FORWARD, inbound)
            yield Policy(Direction.OUT, _selector(here, there, family, protocol))


def sa_selector(child: ChildSa, extent: SaSelector, *, is_outbound: bool) -> bytes:
    """Encode the selector of one of a CHILD_SA's SAs."""
    if extent is SaSelector.NOTHING:
        return bytes(SELECTOR.size)
    direction = Direction.OUT if is_outbound else Direction.IN
    selector = next((each.selector for each in policies_of(child) if each.direction == direction), Selector())
    if extent is SaSelector.ADDRESSES:
        none = bytes(2)
        selector = selector._replace(
            protocol=0,
            source_port=none,
            source_port_mask=none,
            destination_port=none,
            destination_port_mask=none,
        )
    return SELECTOR.pack(*selector)


def encode_policies(state: ClientState, child: ChildSa, shape: ChildShape) -> Iterator[bytearray]:
    """Encode the NEWPOLICY messages of a CHILD_SA. Each template names its SA by SPI and reqid."""
    local, remote = state.ike_sa.local.address, state.ike_sa.remote.address
    is_tunnel = child.mode is IpsecMode.TUNNEL
    here, there = (pack_address(local), pack_address(remote)) if is_tunnel else (bytes(16), bytes(16))
    family, reqid, mode = family_of(local), own_reqid(child.inbound_spi), _MODES[child.mode]
    outbound, inbound = (
        UserTemplateField.pack(
            UserTemplate(to, spi.to_bytes(4, "big"), IPPROTO_ESP, family, source, reqid, mode)
        )
        for source, to, spi in ((here, there, child.outbound_spi), (there, here, child.inbound_spi))
    )
    for (direction, selector), (priority, flags) in zip(policies_of(child), shape.policies, strict=True):
        template, sa = (outbound, shape.outbound) if direction is Direction.OUT else (inbound, shape.inbound)
        head, middle, tail = _policy_frame(direction, priority, flags, sa.interface_id)
        yield bytearray().join((head, SELECTOR.pack(*selector), middle, template, tail))


@lru_cache(maxsize=256)
def _policy_frame(direction: Direction, priority: int, flags: int, interface_id: int) -> tuple[bytes, ...]:
    """Return the parts of a NEWPOLICY before its selector, between that and its template, and after it."""
    body = UserPolicyInfo(priority=priority, direction=direction, flags=flags)
    message = encode(
        XfrmMessageType.NEWPOLICY, body, [("XFRMA_TMPL", UserTemplate()), *interface_attributes(interface_id)]
    )
    head, rest = around_selector(message)
    middle, _, tail = rest.rpartition(UserTemplateField.pack(UserTemplate()))
    return head, middle, tail


def key_attributes(sa: NewSa, *, is_encapsulated: bool) -> list[tuple[str, Any]]:
    """Return an SA's attributes for its algorithms and its encapsulation. Raises KernelError."""
    attributes = algorithm_attributes(
        encryption=sa.encryption,
        encryption_key=sa.encryption_key,
        integrity=sa.integrity,
        integrity_key=sa.integrity_key,
    )
    if is_encapsulated and sa.encapsulation is not None:
        source, destination = (port.to_bytes(2, "big") for port in sa.encapsulation)
        attributes.append(("XFRMA_ENCAP", Encapsulation(source_port=source, destination_port=destination)))
    return attributes


def encode_sa(
    sa: NewSa,
    child: ChildSa,
    shape: ChildShape,
    *,
    numbers: SetNumbers,
    limit: SetPacketLimit | None,
    is_encapsulated: bool,
    now_s: int,
) -> bytearray:
    """Encode the NEWSA of an SA that has its numbers from the start, and its limit if it is outbound.

    Raises:
        KernelError: a transform or a number is not supported.
    """
    check_numbers(numbers, kernel_sent=0, esn=sa.esn)
    own = shape.inbound if limit is None else shape.outbound
    info = UserSaInfo(
        selector=sa_selector(child, own.selector, is_outbound=limit is not None),
        destination=pack_address(sa.id.destination),
        spi=sa.id.spi.to_bytes(4, "big"),
        source=pack_address(sa.source),
        soft_packets=XFRM_INF if limit is None else limit.soft,
        hard_packets=XFRM_INF if limit is None else limit.hard,
        hard_add_s=_LIFETIME_S,
        reqid=own_reqid(child.inbound_spi),
        family=family_of(sa.id.destination),
        mode=_MODES[sa.mode],
        flags=own.flags,
    )
    window = shape.window_packets
    sent, received, words = numbers.sent or 0, 0, (0,) * -(-window // 32)
    if numbers.received:
        received, words = ring_after(words, 0, numbers, window_packets=window, esn=sa.esn)
    replay = ReplayStateEsn(words, sent & _U32, received & _U32, sent >> 32, received >> 32, window)
    attributes = [
        *key_attributes(sa, is_encapsulated=is_encapsulated),
        ("XFRMA_REPLAY_ESN_VAL", replay),
        # The packet counter starts at the sequence number, so the packet limit caps the sequence number.
        ("XFRMA_LTIME_VAL", LifetimeCurrent(0, sent, now_s, 0)),
    ]
    message = encode(XfrmMessageType.NEWSA, info, attributes) + own.attributes
    _LENGTH.pack_into(message, 0, len(message))
    return message


def _form(selector: TrafficSelector) -> tuple[int, ...] | None:
    """Return the properties of a selector that affect a policy's priority; None if it is not supported."""
    has_port = (selector.from_port, selector.to_port) != _ALL_PORTS
    if has_port and (selector.from_port != selector.to_port or selector.protocol in _WITHOUT_PORTS):
        return None
    prefix = covering_prefix(selector)
    return prefix.width, prefix.length, selector.protocol, has_port


type _End = tuple[bytes, int, bytes, bytes]
"""One side of a selector: address, prefix length, port and port mask."""


def _end(selector: TrafficSelector) -> _End:
    prefix = covering_prefix(selector)
    address = pack_prefix(prefix)
    if selector.from_port == selector.to_port:
        return address, prefix.length, selector.from_port.to_bytes(2, "big"), b"\xff\xff"
    return address, prefix.length, bytes(2), bytes(2)


def _selector(source: _End, destination: _End, family: int, protocol: int) -> Selector:
    return Selector(
        destination[0], source[0], *destination[2:], *source[2:], family, destination[1], source[1], protocol
    )
