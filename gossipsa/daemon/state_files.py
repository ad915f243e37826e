"""What a gateway keeps over restarts: the newest trust list, where members of the mesh were reached, whose
clients it has told to come, which service addresses are pinned, and whether it is being drained.

Nothing in it is secret, and nothing is needed: without it a gateway starts with what its configuration names.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable
from ipaddress import ip_address
from pathlib import Path
from typing import TypeVar

from gossipsa.config_table import parse_endpoint
from gossipsa.core.failover.redirected_owners import CALLED_OWNERS_MAX
from gossipsa.core.mesh.introductions import REMEMBERED_MAX
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import BOOT_ID_BYTES, BootId, Endpoint, GatewayInstance, GatewayName, IpAddress
from gossipsa.key_files import (
    identity_text,
    read_identities,
    read_trust_list,
    remove_file,
    replace_file,
    trust_list_text,
)
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import MeshIdentity
from gossipsa.wire.text_form import LaterFormatError, TextKind, refuse_later_format, saved_text
from gossipsa.wire.trust import TrustList

Item = TypeVar("Item")

TRUST_FILE = "trust"
MEMBERS_FILE = "members"
CALLED_FILE = "called"
PINNED_FILE = "pinned"
IDENTITIES_FILE = "identities"
FORMAT_FILE = "format"
"""Tells what the directory is, and of which format its lists are; the first release passes it over."""
DRAINED_FILE = "drained"
"""Empty: that it is there says all, and a full disk may still have room for it."""
_FORMAT = f"{TextKind.STATE.value}:\nState that gossipsa keeps across restarts. It contains no secrets.\n"
_PINS_MAX = 1_024
_BYTES_MAX = 64 << 10
"""Of a list: what is longer was not written by us."""

logger = logging.getLogger(__name__)


def newest_trust_list(configured: TrustList, directory: Path) -> TrustList:
    """The list that was kept, if it follows from the configured one; else that."""
    file = directory / TRUST_FILE
    if not file.exists():
        return configured
    try:
        kept = read_trust_list(file)
    except ConfigurationError as error:
        logger.warning("%s; using the configured trust list instead", error)
        return configured
    if configured.accepts(kept):
        return kept
    if kept.version > configured.version:
        logger.warning("%s: ignored, because it is not a valid successor of the configured trust list", file)
    return configured


def newest_identity(configured: MeshIdentity, directory: Path) -> MeshIdentity:
    """The identity that the mesh brought here in place of the configured one, if it did."""
    renewed = [identity for identity in _kept_identities(directory) if identity.renews(configured)]
    return max(renewed, key=lambda identity: identity.not_before_s, default=configured)


def read_renewed(directory: Path) -> tuple[bytes, ...]:
    """Renewed identities of this and other gateways, encoded."""
    return tuple(map(encode, _kept_identities(directory)))


def read_members(directory: Path) -> tuple[Endpoint, ...]:
    """Where members were; what cannot be read is left out."""
    return _read_list(directory / MEMBERS_FILE, parse_endpoint, REMEMBERED_MAX)


def read_called_owners(directory: Path) -> tuple[GatewayInstance, ...]:
    """Whose clients an earlier boot told to come; a list that cannot be read is left out."""
    return _read_list(directory / CALLED_FILE, _parse_holder, CALLED_OWNERS_MAX)


def read_pins(directory: Path) -> tuple[IpAddress, ...]:
    """Service addresses that the operator had pinned here; a list that cannot be read is left out."""
    return _read_list(directory / PINNED_FILE, ip_address, _PINS_MAX)


def is_drained(directory: Path) -> bool:
    """True if the operator had the gateway drained, and not used again."""
    try:
        return (directory / DRAINED_FILE).exists()
    except OSError as error:
        logger.warning("cannot check whether %s exists: %s", directory / DRAINED_FILE, error)
        return False


def write_trust_list(directory: Path, trust_list: bytes) -> None:
    """Keeps an encoded trust list. Raises OSError; then the one before is still there."""
    _put(directory / TRUST_FILE, trust_list_text(trust_list))


def write_identities(directory: Path, identities: Iterable[bytes]) -> None:
    """Keeps encoded identities. Raises OSError; then those before are still there."""
    _put(directory / IDENTITIES_FILE, b"".join(map(identity_text, identities)))


def write_members(directory: Path, endpoints: Iterable[Endpoint]) -> None:
    """Keeps where members are. Raises OSError; then what was kept before is still there."""
    _put(directory / MEMBERS_FILE, "".join(f"{endpoint}\n" for endpoint in endpoints).encode())


def write_called_owners(directory: Path, owners: Iterable[GatewayInstance]) -> None:
    """Keeps whose clients were told to come. Raises OSError; then what was kept before is still there."""
    lines = [f"{owner.boot.hex()} {owner.gateway}\n" for owner in owners]
    _put(directory / CALLED_FILE, "".join(lines).encode())


def write_pins(directory: Path, addresses: Iterable[IpAddress]) -> None:
    """Keeps which addresses are pinned. Raises OSError; then what was kept before is still there."""
    _put(directory / PINNED_FILE, "".join(f"{address}\n" for address in addresses).encode())


def write_drained(directory: Path, *, draining: bool) -> None:
    """Keeps whether the gateway is being drained. Raises OSError; then what was kept before holds."""
    if draining:
        replace_file(directory / DRAINED_FILE, b"")
    else:
        remove_file(directory / DRAINED_FILE)


def _put(file: Path, data: bytes) -> None:
    """Raises OSError."""
    told = file.with_name(FORMAT_FILE)
    if not told.exists():
        replace_file(told, _FORMAT.encode())
    replace_file(file, data)


def _kept_identities(directory: Path) -> tuple[MeshIdentity, ...]:
    file = directory / IDENTITIES_FILE
    try:
        return read_identities(file) if file.exists() else ()
    except ConfigurationError as error:
        logger.warning("%s; using the configured mesh identity instead", error)
        return ()


def _read_list(file: Path, parse: Callable[[str], Item], items_max: int) -> tuple[Item, ...]:
    """One item a line."""
    try:
        told = file.with_name(FORMAT_FILE)
        if told.exists():
            refuse_later_format(saved_text(told.read_bytes()))
        with file.open("rb") as opened:
            text = saved_text(opened.read(_BYTES_MAX))
        refuse_later_format(text)
        items = [item for line in text.splitlines() if (item := line.strip())]
        return tuple(map(parse, items[:items_max]))
    except FileNotFoundError:
        return ()
    except (OSError, ValueError, LaterFormatError) as error:
        logger.warning("%s: cannot be used: %s", file, error)
        return ()


def _parse_holder(line: str) -> GatewayInstance:
    """Raises ValueError."""
    boot, _, name = line.partition(" ")
    if not name or len(boot) != 2 * BOOT_ID_BYTES:
        raise ValueError(f"{line[:80]!r} is not an instance ID followed by a gateway name")
    return GatewayInstance(GatewayName(name), BootId(bytes.fromhex(boot)))
