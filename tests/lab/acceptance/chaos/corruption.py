"""Makes a client's SA or policy wrong in its gateway's kernel, and forges what Linux cannot send."""

import itertools
import os
import socket
import struct
from collections.abc import Callable, Iterator

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from gossipsa.backends.kernel.xfrm.spd.policies import BLOCK_USER
from tests.lab.namespaces import socket_in

_NEWSA, _DELSA, _GETSA, _NEWAE = 0x10, 0x11, 0x12, 0x1E
_AUTH, _CRYPT, _ENCAP, _LIFETIME, _REPLAY, _AEAD, _AUTH_TRUNC, _REPLAY_ESN = 1, 2, 4, 9, 10, 18, 20, 23
_KEPT = (_AUTH, _CRYPT, _ENCAP, _REPLAY, _AEAD, _AUTH_TRUNC, _REPLAY_ESN)
_INFO_BYTES = 224
_NEWPOLICY, _GETPOLICY, _UPDPOLICY, _POLICY_BYTES, _TEMPLATE = 0x13, 0x15, 0x19, 168, 5
_IN, _OUT, _FORWARD, _STRAY_BLOCK = 0, 1, 2, -1
_REQID_AT = _POLICY_BYTES + 48
_NO_NEXT_HEADER, _IP_XFRM_POLICY = 59, 17
_ACKNOWLEDGE, _DUMP, _REPLACE = 0x5, 0x301, 0x105
_FLAGS = {_GETSA: _DUMP, _GETPOLICY: _DUMP, _NEWAE: _REPLACE}


def _flip_encapsulation(attributes: dict[int, bytearray]) -> None:
    if attributes.pop(_ENCAP, None) is None:
        attributes[_ENCAP] = bytearray(struct.pack("=H", 2) + struct.pack("!HH18x", 4500, 4500))


def _change_key(attributes: dict[int, bytearray]) -> None:
    for kind in attributes.keys() & {_AEAD, _AUTH, _AUTH_TRUNC}:
        attributes[kind][-1] ^= 1


def _advance_window(attributes: dict[int, bytearray]) -> None:
    value, at = (attributes[_REPLAY_ESN], 8) if _REPLAY_ESN in attributes else (attributes[_REPLAY], 4)
    struct.pack_into("=I", value, at, struct.unpack_from("=I", value, at)[0] + 100_000)


def _policies(namespace: str, reqid: bytes, *directions: int) -> list[bytearray]:
    return [
        bytearray(each)
        for each in _xfrm(namespace, (_GETPOLICY, b""))
        if each[160] in directions
        and each[_REQID_AT : _REQID_AT + 4] == reqid
        and each[_POLICY_BYTES + 2] == _TEMPLATE
    ]


def _change_reqid(namespace: str, reqid: bytes, direction: int) -> None:
    for policy in _policies(namespace, reqid, direction):
        policy[_REQID_AT + 2] ^= 1
        [*_xfrm(namespace, (_UPDPOLICY, policy))]


def _leave_block(namespace: str, reqid: bytes) -> None:
    """Add an inbound block with gossipsa's mark, as if its removal had been lost."""
    for policy in _policies(namespace, reqid, _IN, _FORWARD):
        struct.pack_into("=I", policy, 52, BLOCK_USER)
        # The priority, the index, the direction and the action.
        struct.pack_into("=IIBB", policy, 152, 1, 0, policy[160], 1)
        [*_xfrm(namespace, (_NEWPOLICY, policy[:_POLICY_BYTES]))]


_changes = itertools.cycle((_change_key, _FORWARD, _advance_window, _OUT, _flip_encapsulation, _STRAY_BLOCK))


def corrupt(namespace: str, inbound_spi: str, *, accepts_rekeys: bool) -> None:
    """Apply the next kind of change, which leaves the outbound SA alone. Only a rekey may cure a window."""
    change = next(each for each in _changes if accepts_rekeys or each is not _advance_window)
    for sa in [*_xfrm(namespace, (_GETSA, b""))]:
        info, attributes = sa[:_INFO_BYTES], _attributes(sa)
        if info[72:76].hex() != inbound_spi:
            continue
        if change == _STRAY_BLOCK:
            _leave_block(namespace, info[208:212])
            continue
        if isinstance(change, int):
            _change_reqid(namespace, info[208:212], change)
            continue
        attributes = {kind: attributes[kind] for kind in _KEPT if kind in attributes} | {
            _LIFETIME: info[160:192]
        }
        change(attributes)
        [*_xfrm(namespace, (_DELSA, _sa_id(info)), (_NEWSA, info + _packed(attributes)))]


def set_back(namespace: str, outbound_spi: str) -> None:
    """Make an SA start its sequence numbers again."""
    for sa in [*_xfrm(namespace, (_GETSA, b""))]:
        if sa[72:76].hex() == outbound_spi:
            _renumber(namespace, sa, lambda _: 1)


def send_dummy(namespace: str, server: str) -> None:
    """Send an ESP dummy packet (RFC 4303, section 2.6) under a silent client's newest AES-GCM key, if any."""
    address = socket.inet_aton(server) + bytes(12)
    sa = next((each for each in [*_xfrm(namespace, (_GETSA, b""))] if each[56:72] == address), None)
    if sa is None or _AEAD not in (attributes := _attributes(sa)):
        return
    header = sa[72:76] + struct.pack("!I", _renumber(namespace, sa, lambda last: last + 1))
    key, iv = bytes(attributes[_AEAD][72:]), os.urandom(8)
    packet = (
        header + iv + AESGCM(key[:-4]).encrypt(key[-4:] + iv, bytes((*bytes(63), _NO_NEXT_HEADER)), header)
    )
    protocol = socket.IPPROTO_ESP
    if _ENCAP in attributes:
        protocol = socket.IPPROTO_UDP
        packet = attributes[_ENCAP][2:6] + struct.pack("!HH", 8 + len(packet), 0) + packet
    with socket_in(namespace, lambda: socket.socket(socket.AF_INET, socket.SOCK_RAW, protocol)) as link:
        # The client's own policy must not encrypt it again.
        link.setsockopt(socket.IPPROTO_IP, _IP_XFRM_POLICY, struct.pack("=40xH118xB7x", socket.AF_INET, _OUT))
        link.bind((socket.inet_ntoa(sa[80:84]), 0))
        link.sendto(packet, (server, 0))


def _renumber(namespace: str, sa: bytes, change: Callable[[int], int]) -> int:
    """Change the last sequence number of an outbound SA, and return the new one."""
    attributes = _attributes(sa)
    kind, at = (_REPLAY_ESN, 4) if _REPLAY_ESN in attributes else (_REPLAY, 0)
    number = change(struct.unpack_from("=I", attributes[kind], at)[0])
    struct.pack_into("=I", attributes[kind], at, number)
    # struct xfrm_aevent_id has the SA's ID, its source, flags and its reqid.
    event_id = _sa_id(sa) + sa[80:96] + bytes(4) + sa[208:212]
    [*_xfrm(namespace, (_NEWAE, event_id + _packed({kind: attributes[kind]})))]
    return number


def _sa_id(info: bytes) -> bytes:
    return info[56:76] + info[212:214] + info[76:77] + b"\0"


def _attributes(sa: bytes) -> dict[int, bytearray]:
    rest, attributes = sa[_INFO_BYTES:], {}
    while rest:
        length, kind = struct.unpack_from("=HH", rest)
        attributes[kind], rest = bytearray(rest[4:length]), rest[length + -length % 4 :]
    return attributes


def _packed(attributes: dict[int, bytearray]) -> bytes:
    return b"".join(
        struct.pack("=HH", 4 + len(it), kind) + it + bytes(-len(it) % 4) for kind, it in attributes.items()
    )


def _xfrm(namespace: str, *requests: tuple[int, bytes]) -> Iterator[bytes]:
    """Send the requests in one write, and yield the dumped objects."""
    flags, unanswered = _FLAGS.get(requests[0][0], _ACKNOWLEDGE), len(requests)
    with socket_in(
        namespace, lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_XFRM)
    ) as link:
        link.send(b"".join(struct.pack("=IHH8x", 16 + len(it), kind, flags) + it for kind, it in requests))
        data = b""
        while unanswered:
            data = data or link.recv(1 << 17)
            length, kind, error = struct.unpack_from("=IH10xi", data)
            if kind == 2 and error:
                raise OSError(-error, os.strerror(-error))
            unanswered -= kind in (2, 3)
            if kind > 3:
                yield data[16:length]
            data = data[length + -length % 4 :]
