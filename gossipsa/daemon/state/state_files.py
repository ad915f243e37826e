"""Reads and writes the files in the state directory, which survive restarts.

They hold the newest trust list, renewed mesh identities, the members' addresses, the gateways that should be
up or are stopped, the owners whose clients this gateway has redirected, pinned service addresses, moved
sites, and the drain flag.

None is secret or required: without them a gateway starts from its configuration.

The `write_*` functions raise OSError on failure, and then leave the previous contents in place.
"""

import logging
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from ipaddress import ip_address, ip_network
from pathlib import Path
from typing import NamedTuple

from gossipsa.backends.kernel.backend import Destination
from gossipsa.backends.reconciler.routes import MOVED_SITES_MAX
from gossipsa.config_files.config_table import parse_endpoint
from gossipsa.config_files.input_files import file_bytes, path_exists
from gossipsa.core.failover.takeover.redirected_owners import REDIRECTED_OWNERS_MAX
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
from gossipsa.plain_text import saved_text
from gossipsa.wire.codec import encode
from gossipsa.wire.identity import IdentityError, MeshIdentity, decode_identity
from gossipsa.wire.keyring import PEERS_MAX
from gossipsa.wire.text_form import LaterFormatError, TextKind, refuse_later_format
from gossipsa.wire.trust import TrustList

TRUST_FILE = "trust"
MEMBERS_FILE = "members"
GATEWAYS_FILE = "gateways"
STOPPED_FILE = "stopped-gateways"
REDIRECTED_OWNERS_FILE = "called"
PINNED_FILE = "pinned"
ENDED_FILE = "ended"
IDENTITIES_FILE = "identities"
SITES_FILE = "moved-sites"
SESSION_FILES = ("sessions.db", "sessions.db-journal", "sessions.db.damaged")
"""The session log, SQLite's journal of it, and a log that was set aside."""
FORMAT_FILE = "format"
"""Identifies the directory and the format of its lists."""
DRAINED_FILE = "drained"
"""An empty marker file, which can often be created even on a full disk."""
_FORMAT = f"{TextKind.STATE.value}:\nState that gossipsa keeps across restarts. It contains no secrets.\n"
_PINS_MAX = 1_024
_BYTES_MAX = 64 << 10
"""The most that is read of a list. gossipsa never writes a longer one."""
_GATEWAY_BYTES_MAX = 1_100
_NETWORK_BYTES_MAX = 50

logger = logging.getLogger(__name__)


class KnownGateway(NamedTuple):
    """Another gateway, as it was last seen."""

    address: str
    identity: MeshIdentity


class RememberGateways(NamedTuple):
    """The other gateways that should be up."""

    gateways: tuple[KnownGateway, ...]


class RememberStopped(NamedTuple):
    """The other gateways whose IKE daemons may accept clients, although gossipsa was stopped there."""

    gateways: tuple[KnownGateway, ...]


class RememberSites(NamedTuple):
    """The networks of the sites that have moved here."""

    networks: Collection[Destination]


def newest_trust_list(configured: TrustList, directory: Path) -> TrustList:
    """The stored trust list if it is a valid successor of the configured one, or else the configured one."""
    file = directory / TRUST_FILE
    if not path_exists(file):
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
    """The newest stored renewal of the configured mesh identity, or else the configured identity."""
    renewed = [identity for identity in _kept_identities(directory) if identity.renews(configured)]
    return max(renewed, key=lambda identity: identity.not_before_s, default=configured)


def read_renewed(directory: Path) -> tuple[bytes, ...]:
    """Renewed identities of this and other gateways, encoded."""
    return tuple(map(encode, _kept_identities(directory)))


def read_members(directory: Path) -> tuple[Endpoint, ...]:
    """The stored addresses of mesh members; empty if the file is unreadable."""
    return _read_list(directory / MEMBERS_FILE, parse_endpoint, REMEMBERED_MAX)


def read_gateways(directory: Path) -> tuple[KnownGateway, ...] | None:
    """The other gateways that should be up; None if there never were any; empty if the file is unreadable."""
    with suppress(OSError):
        if not path_exists(directory / GATEWAYS_FILE):
            return None
    return _read_list(directory / GATEWAYS_FILE, _parse_gateway, PEERS_MAX, PEERS_MAX * _GATEWAY_BYTES_MAX)


def read_stopped(directory: Path) -> tuple[KnownGateway, ...]:
    """The gateways on which only gossipsa was stopped; empty if the file is unreadable."""
    return _read_list(directory / STOPPED_FILE, _parse_gateway, PEERS_MAX, PEERS_MAX * _GATEWAY_BYTES_MAX)


def read_redirected_owners(directory: Path) -> tuple[GatewayInstance, ...]:
    """The owners whose clients an earlier instance redirected; empty if the file is unreadable."""
    return _read_list(directory / REDIRECTED_OWNERS_FILE, _parse_instance, REDIRECTED_OWNERS_MAX)


def read_pins(directory: Path) -> tuple[IpAddress, ...]:
    """The service addresses that the operator pinned here; empty if the file is unreadable."""
    return _read_list(directory / PINNED_FILE, ip_address, _PINS_MAX)


def read_sites(directory: Path) -> tuple[Destination, ...]:
    """The networks of the sites that have moved here; empty if the file is unreadable."""
    return _read_list(
        directory / SITES_FILE, _parse_site, MOVED_SITES_MAX, MOVED_SITES_MAX * _NETWORK_BYTES_MAX
    )


def is_drained(directory: Path) -> bool:
    """Whether the operator has drained the gateway and not undrained it since."""
    try:
        return path_exists(directory / DRAINED_FILE)
    except OSError as error:
        logger.warning("cannot check whether %s exists: %s", directory / DRAINED_FILE, error)
        return False


def write_trust_list(directory: Path, trust_list: bytes) -> None:
    """Store an encoded trust list."""
    _put(directory / TRUST_FILE, trust_list_text(trust_list))


def write_identities(directory: Path, identities: Iterable[bytes]) -> None:
    """Store encoded mesh identities."""
    _put(directory / IDENTITIES_FILE, b"".join(map(identity_text, identities)))


def write_members(directory: Path, endpoints: Iterable[Endpoint]) -> None:
    """Store the addresses of mesh members."""
    _put(directory / MEMBERS_FILE, "".join(f"{endpoint}\n" for endpoint in endpoints).encode())


def write_gateways(directory: Path, gateways: Iterable[KnownGateway], name: str = GATEWAYS_FILE) -> None:
    """Store the other gateways that should be up, or the stopped ones."""
    lines = [f"{each.address} {encode(each.identity).hex()}\n" for each in gateways]
    _put(directory / name, "".join(lines).encode())


def write_redirected_owners(directory: Path, owners: Iterable[GatewayInstance]) -> None:
    """Store the owners whose clients this gateway has redirected."""
    lines = [f"{owner.boot.hex()} {owner.gateway}\n" for owner in owners]
    _put(directory / REDIRECTED_OWNERS_FILE, "".join(lines).encode())


def write_pins(directory: Path, addresses: Iterable[IpAddress]) -> None:
    """Store the pinned service addresses."""
    _put(directory / PINNED_FILE, "".join(f"{address}\n" for address in addresses).encode())


def write_sites(directory: Path, networks: Iterable[Destination]) -> None:
    """Store the networks of moved sites. They are copied first, because another thread may add to them."""
    _put(directory / SITES_FILE, "".join(f"{network}\n" for network in tuple(networks)).encode())


def write_drained(directory: Path, *, draining: bool) -> None:
    """Create or remove the drain marker."""
    if draining:
        replace_file(directory / DRAINED_FILE, b"")
    else:
        remove_file(directory / DRAINED_FILE)


def _put(file: Path, data: bytes) -> None:
    """Replace a file, first creating the format marker if it is missing. Raises OSError."""
    told = file.with_name(FORMAT_FILE)
    if not path_exists(told):
        replace_file(told, _FORMAT.encode())
    replace_file(file, data)


def _kept_identities(directory: Path) -> tuple[MeshIdentity, ...]:
    file = directory / IDENTITIES_FILE
    try:
        return read_identities(file) if path_exists(file) else ()
    except ConfigurationError as error:
        logger.warning("%s; using the configured mesh identity instead", error)
        return ()


def _read_list[Item](
    file: Path, parse: Callable[[str], Item], items_max: int, bytes_max: int = _BYTES_MAX
) -> tuple[Item, ...]:
    """Parse a file with one item per line. A missing or invalid file gives no items."""
    try:
        told = file.with_name(FORMAT_FILE)
        if path_exists(told):
            refuse_later_format(saved_text(file_bytes(told)))
        with file.open("rb") as opened:
            text = saved_text(opened.read(min(bytes_max, file.stat().st_size)))
        refuse_later_format(text)
        items = [item for line in text.splitlines() if (item := line.strip())]
        return tuple(map(parse, items[:items_max]))
    except FileNotFoundError:
        return ()
    except (OSError, ValueError, LaterFormatError, IdentityError) as error:
        # The error quotes the line, which can be the whole file.
        logger.warning("%s: cannot be used: %.200s", file, error)
        return ()


def _parse_site(line: str) -> Destination:
    return ip_network(line) if "/" in line else ip_address(line)


def _parse_gateway(line: str) -> KnownGateway:
    """Parse an endpoint followed by a mesh identity. Raises ValueError or IdentityError."""
    address, _, identity = line.partition(" ")
    return KnownGateway(str(parse_endpoint(address)), decode_identity(bytes.fromhex(identity)))


def _parse_instance(line: str) -> GatewayInstance:
    """Parse an instance ID followed by a gateway name. Raises ValueError."""
    boot, _, name = line.partition(" ")
    if not name or len(boot) != 2 * BOOT_ID_BYTES:
        raise ValueError(f"{line[:80]!r} is not an instance ID followed by a gateway name")
    return GatewayInstance(GatewayName(name), BootId(bytes.fromhex(boot)))
