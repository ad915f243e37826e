"""Makes a client's inbound SA or a policy wrong in its gateway's kernel.

Rewriting the outbound SA could reuse numbers.
"""

import itertools
import os
import socket
import struct
from collections.abc import Iterator

from tests.lab.namespaces import socket_in

_NEWSA, _DELSA, _GETSA = 0x10, 0x11, 0x12
_AUTH, _CRYPT, _ENCAP, _LIFETIME, _REPLAY, _AEAD, _AUTH_TRUNC, _REPLAY_ESN = 1, 2, 4, 9, 10, 18, 20, 23
_KEPT = (_AUTH, _CRYPT, _ENCAP, _REPLAY, _AEAD, _AUTH_TRUNC, _REPLAY_ESN)
_INFO_BYTES = 224
_GETPOLICY, _UPDPOLICY, _POLICY_BYTES, _TEMPLATE = 0x15, 0x19, 168, 5
_OUT, _FORWARD = 1, 2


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
    """Apply the next kind of change. Only a rekey may cure a replay window."""
    change = next(each for each in _changes if accepts_rekeys or each is not _advance_window)
    for sa in [*_xfrm(namespace, (_GETSA, b""))]:
        info, rest, attributes = sa[:_INFO_BYTES], sa[_INFO_BYTES:], {}
        if info[72:76].hex() != inbound_spi:
            continue
        if isinstance(change, int):
            _change_reqid(namespace, info[208:212], change)
            continue
        while rest:
            length, kind = struct.unpack_from("=HH", rest)
            attributes[kind], rest = bytearray(rest[4:length]), rest[length + -length % 4 :]
        attributes = {kind: attributes[kind] for kind in _KEPT if kind in attributes} | {
            _LIFETIME: info[160:192]
        }
        change(attributes)
        packed = (
            struct.pack("=HH", 4 + len(it), kind) + it + bytes(-len(it) % 4)
            for kind, it in attributes.items()
        )
        sa_id = info[56:76] + info[212:214] + info[76:77] + b"\0"
        [*_xfrm(namespace, (_DELSA, sa_id), (_NEWSA, info + b"".join(packed)))]


def _xfrm(namespace: str, *requests: tuple[int, bytes]) -> Iterator[bytes]:
    """Send the requests in one write, and yield the dumped objects."""
    flags, unanswered = 0x301 if requests[0][0] in (_GETSA, _GETPOLICY) else 5, len(requests)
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
