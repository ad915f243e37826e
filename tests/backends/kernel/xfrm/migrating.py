"""Migrates an SA as strongSwan 6.1.0 does when a client roams. iproute2 has no command for that."""

import errno
import os
import re
import socket
import struct

import pytest

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.sa_messages import sa_identity
from gossipsa.backends.kernel.xfrm.codec.uapi import Mark, UserSaIdField, family_of, pack_address
from gossipsa.backends.netlink.framing import HEADER, NETLINK_XFRM
from gossipsa.identifiers import IpAddress
from tests.backends.kernel.rigs import UNDER_TEST, WITH_ESP

_MIGRATE_STATE, _REQUEST_WITH_ACK, _XFRMA_MARK, _GROUP_MIGRATE = 0x29, 5, 21, 7
_IS_KNOWN = [int(part) for part in re.findall(r"\d+", os.uname().release)[:2]] >= [7, 2]
"""An older kernel logs a warning about the message's type, which fails a job in the lab."""


def encode_migration(sa: SaId, destination: IpAddress, source: IpAddress, mark: Mark | None = None) -> bytes:
    body = UserSaIdField.layout.pack(*sa_identity(sa)) + pack_address(destination) + pack_address(source)
    # The old mark, an empty selector, the reqid, flags and the new family.
    body += struct.pack("=II56xIIH2x", *(mark or Mark()), 0, 0, family_of(destination))
    if mark is not None:
        body += struct.pack("=HHII", 12, _XFRMA_MARK, *mark)
    return HEADER.pack(HEADER.size + len(body), _MIGRATE_STATE, _REQUEST_WITH_ACK, 1, 0) + body


def migrate(sa: SaId, destination: IpAddress, source: IpAddress, mark: Mark | None = None) -> SaId:
    """Return the SA's new ID. Skips the test if the kernel cannot migrate single SAs."""
    probe = encode_migration(SaId(0xFFFF_FFFF, sa.destination), destination, source)
    if not _IS_KNOWN or _ask(probe) != errno.ESRCH:
        pytest.skip("needs Linux 7.2 with CONFIG_XFRM_MIGRATE")
    assert _ask(encode_migration(sa, destination, source, mark)) == 0
    return SaId(sa.spi, destination)


def _ask(request: bytes) -> int:
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_XFRM) as xfrm:
        xfrm.send(request)
        return -struct.unpack_from("=i", xfrm.recv(4096), HEADER.size)[0]


def announce(sa: SaId, destination: IpAddress, source: IpAddress, mark: Mark | None = None) -> SaId:
    """Multicast the notification of a migration in the kernel's place. Returns the SA's new ID."""
    if not _IS_KNOWN and os.environ[UNDER_TEST] == WITH_ESP:
        pytest.skip("runs on the machine's own kernel")
    message = bytearray(encode_migration(sa, destination, source, mark))
    # Without flags it is not a request, so the kernel ignores it.
    HEADER.pack_into(message, 0, len(message), _MIGRATE_STATE, 0, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_XFRM) as xfrm:
        xfrm.sendto(message, (0, 1 << _GROUP_MIGRATE - 1))
    return SaId(sa.spi, destination)
