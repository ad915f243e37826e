"""Makes a client's SA or policy wrong in its gateway's kernel."""

import itertools
import os
import socket
import struct
from collections.abc import Iterator

from tests.lab.namespaces import socket_in

_NEWSA, _DELSA, _GETSA, _NEWAE = 0x10, 0x11, 0x12, 0x1E
_AUTH, _CRYPT, _ENCAP, _LIFETIME, _REPLAY, _AEAD, _AUTH_TRUNC, _REPLAY_ESN = 1, 2, 4, 9, 10, 18, 20, 23
_KEPT = (_AUTH, _CRYPT, _ENCAP, _REPLAY, _AEAD, _AUTH_TRUNC, _REPLAY_ESN)
_INFO_BYTES = 224
_GETPOLICY, _UPDPOLICY, _POLICY_BYTES, _TEMPLATE = 0x15, 0x19, 168, 5
_OUT, _FORWARD = 1, 2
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


def _change_reqid(namespace: str, reqid: bytes, direction: int) -> None:
    for policy in map(bytearray, [*_xfrm(namespace, (_GETPOLICY, b""))]):
        at = _POLICY_BYTES + 48
        if (policy[160], policy[_POLICY_BYTES + 2], policy[at : at + 4]) == (direction, _TEMPLATE, reqid):
            policy[at + 2] ^= 1
            [*_xfrm(namespace, (_UPDPOLICY, policy))]


_changes = itertools.cycle((_change_key, _FORWARD, _advance_window, _OUT, _flip_encapsulation))


def corrupt(namespace: str, inbound_spi: str, *, accepts_rekeys: bool) -> None:
    """Apply the next kind of change, which leaves the outbound SA alone. Only a rekey may cure a window."""
    change = next(each for each in _changes if accepts_rekeys or each is not _advance_window)
    for sa in [*_xfrm(namespace, (_GETSA, b""))]:
        info, attributes = sa[:_INFO_BYTES], _attributes(sa)
        if info[72:76].hex() != inbound_spi:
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
            attributes = _attributes(sa)
            kind, at = (_REPLAY_ESN, 4) if _REPLAY_ESN in attributes else (_REPLAY, 0)
            struct.pack_into("=I", attributes[kind], at, 1)
            # struct xfrm_aevent_id has the SA's ID, its source, flags and its reqid.
            event_id = _sa_id(sa) + sa[80:96] + bytes(4) + sa[208:212]
            [*_xfrm(namespace, (_NEWAE, event_id + _packed({kind: attributes[kind]})))]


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
