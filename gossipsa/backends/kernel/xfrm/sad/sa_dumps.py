"""Dumps the SAs, and decodes only those that have changed since the previous dump."""

import struct
from functools import partial
from zlib import crc32

from gossipsa.backends.batches import pause_if_many
from gossipsa.backends.kernel.backend import KernelSa
from gossipsa.backends.kernel.xfrm.codec.sa_record import decode_kernel_sa
from gossipsa.backends.kernel.xfrm.codec.uapi import XfrmMessageType
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.backends.netlink.sockets import RequestSocket

_START = struct.Struct("=IH66x20s92xQ")
"""A message's length and type, the SA's destination and SPI, and its packet count."""
type _Fingerprint = tuple[bytes, int, int]
"""The last two of those, and a checksum for all rarer changes. A copy of the message would hold its keys."""
_KEPT_MAX = 1.5
"""Decoded SAs for each current one. Dropping the outdated ones costs more than finding the unchanged ones."""


class SaDumps:
    """An unchanged SA is the same object in each dump, so that callers can skip it cheaply too."""

    def __init__(self, requests: RequestSocket) -> None:
        self._requests = requests
        self._decoded: dict[_Fingerprint, KernelSa] = {}

    async def dump(self, request: bytearray) -> list[KernelSa]:
        """Return all ESP SAs. Raises KernelError."""
        found: list[KernelSa] = []
        skim = partial(decode_changed, self._decoded, found)
        rest = await self._requests.dump(request, decode_kernel_sa, what="cannot list SAs", skim=skim)
        if len(self._decoded) > _KEPT_MAX * len(found):
            await pause_if_many(found)
            current = set(map(id, found))
            self._decoded = {key: sa for key, sa in self._decoded.items() if id(sa) in current}
        found += rest
        await pause_if_many(found)
        return found


def decode_changed(decoded: dict[_Fingerprint, KernelSa], found: list[KernelSa], buffer: memoryview) -> int:
    """Add the SAs at the start of a datagram to `found`, and new ones to `decoded`. Return their length.

    Raises:
        NetlinkFormatError: an SA is malformed.
    """
    known, unpack, new_sa, header = decoded.get, _START.unpack_from, int(XfrmMessageType.NEWSA), HEADER.size
    at, size, shortest = 0, len(buffer), _START.size
    while at + shortest <= size:
        length, kind, identity, packets = unpack(buffer, at)
        start, end = at + header, at + length
        if kind != new_sa or length < shortest or end > size:
            break
        fingerprint = (identity, packets, crc32(buffer[start:end]))
        if sa := known(fingerprint):
            found.append(sa)
        elif sa := decode_kernel_sa(buffer, start, end):
            decoded[fingerprint] = sa
            found.append(sa)
        at = (end + 3) & ~3
    return at
