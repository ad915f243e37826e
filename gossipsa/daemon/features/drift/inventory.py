"""What decides whether a client can connect to a gateway and what it reaches, in a comparable form. No IO."""

import zlib
from collections.abc import Iterable
from fnmatch import fnmatchcase

import msgspec

from gossipsa.errors import PeerError

CONNECTION, POOL, PLUGIN, SECRET = "connection", "pool", "plugin", "secret"
AUTHORITY, CRL = "authority", "CRL"
_BYTES_MAX = 8 << 20

Settings = dict[str, tuple[str, ...]]
type Items = dict[str, dict[str, Settings]]
"""By kind and name."""


class Inventory(msgspec.Struct, frozen=True, kw_only=True):
    """It contains hashes of secrets, and so goes only to other gateways, never into any output."""

    site: str = ""
    zone: str = ""
    addresses: tuple[str, ...] = ()
    """The service addresses that the gateway can hold."""
    ignore: tuple[str, ...] = ()
    """The setting `[drift] ignore`."""
    loaded: Items = {}
    files: Items = {}
    sources: tuple[str, ...] = ()
    """Which of swanctl.conf and ipsec.conf are in use; empty if a file could not be read."""
    own: tuple[str, ...] = ()
    """The values that stand for this host: its addresses, and the subjects of its certificates."""
    gaps: tuple[tuple[str, str], ...] = ()
    """What is missing from the inventory: the kind, and the reason."""
    vtis: tuple[tuple[str, str], ...] = ()
    """The connection and name of each child whose fixed mark is the key of a VTI."""

    def ignores(self, kind: str, name: str, setting: str) -> bool:
        item = f"{kind} {name}"
        return any(fnmatchcase(item, it) or fnmatchcase(f"{item}: {setting}", it) for it in self.ignore)


def values(listed: Iterable[str]) -> tuple[str, ...]:
    """The value of a setting. Order and repetition make no difference."""
    return tuple(sorted({encodable(each) for each in listed if each}))


def encodable(text: str) -> str:
    """Escape the bytes of a name that are not UTF-8."""
    return text.encode(errors="surrogateescape").decode(errors="backslashreplace")


def pack(inventory: Inventory) -> bytes:
    return zlib.compress(msgspec.msgpack.encode(inventory, order="deterministic"))


def unpack(packed: bytes) -> Inventory:
    """Raises PeerError."""
    try:
        return msgspec.msgpack.decode(zlib.decompressobj().decompress(packed, _BYTES_MAX), type=Inventory)
    except zlib.error, msgspec.DecodeError, UnicodeError, RecursionError:
        raise PeerError("the description of its configuration is invalid or too large") from None
