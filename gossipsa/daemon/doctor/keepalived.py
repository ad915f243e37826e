"""Finds the addresses that keepalived manages on this host, whether it is MASTER or BACKUP.

Source: keepalived.conf(5).
"""

import re
import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_interface
from pathlib import Path

from gossipsa.config_files.input_files import is_symlink
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.interfaces import InterfaceAddress
from gossipsa.daemon.doctor.keepalived_conf import read_configuration
from gossipsa.daemon.doctor.processes import command_lines
from gossipsa.identifiers import IpAddress

CONFIGURATION_FILES = (
    Path("/etc/keepalived/keepalived.conf"),
    Path("/usr/local/etc/keepalived/keepalived.conf"),
)
_UNIT_LINK = Path("/etc/systemd/system/multi-user.target.wants/keepalived.service")
_SYSTEMD = Path("/run/systemd/system")
_INTERFACES = Path("/sys/class/net")
_VRRP_MACS = ("00:00:5e:00:01:", "00:00:5e:00:02:")
"""RFC 5798 section 7.3. With `use_vmac`, the addresses are on an interface that has such a MAC address."""
_ADDRESS_BLOCKS = ("virtual_ipaddress", "virtual_ipaddress_excluded")
_FILE_OPTION = re.compile(r"\0(?:-[a-zA-Z]*f\0?|--use-file[=\0])([^\0]+)")
_ID_OPTION = re.compile(r"\0(?:-i\0?|--config-id[=\0])([^\0]+)")


@dataclass(frozen=True, slots=True, kw_only=True)
class VrrpAddress:
    """A virtual address of a VRRP instance."""

    address: IpAddress
    interface: str = ""
    instance: str = ""
    file: Path | None = None
    """The file that names it; None if only its interface shows that VRRP manages it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Keepalived:
    """keepalived on one host. The default describes a host without it."""

    addresses: tuple[VrrpAddress, ...] = ()
    is_running: bool = False
    starts_at_boot: bool = False
    """Also true if there is a configuration and no systemd that could tell."""
    unreadable: tuple[Path, ...] = ()
    files: tuple[Path, ...] = field(default=(), compare=False)
    """Where its configuration starts."""
    config_id: str = field(default="", compare=False)

    def statements(self) -> Iterator[tuple[str, list[str]]]:
        """The words of each configuration line, after the keyword of the block that it is in."""
        for block, statement in read_configuration(self.files, self.config_id, []).walk():
            yield block.keyword, statement.words

    @property
    def is_in_use(self) -> bool:
        """False once keepalived is stopped and disabled, even if its configuration remains."""
        return self.is_running or self.starts_at_boot

    def manages(self, address: IpAddress) -> bool:
        """True if the address is one of its virtual addresses."""
        return any(each.address == address for each in self.addresses)


def find_keepalived(host: Sequence[InterfaceAddress] = ()) -> Keepalived:
    """Read keepalived's configuration, its processes and the interfaces. Never raises.

    Args:
        host: the addresses that the host has now.
    """
    commands = list(command_lines("keepalived"))
    named = [Path(found[1]) for each in commands if (found := _FILE_OPTION.search(each))]
    ids = [found[1] for each in commands if (found := _ID_OPTION.search(each))]
    own_id = ids[0] if ids else socket.gethostname().partition(".")[0]
    unreadable: list[Path] = []
    files = tuple(dict.fromkeys(named or CONFIGURATION_FILES))
    addresses = {
        each.address: each
        for file in files
        for each in read_addresses(file, config_id=own_id, unreadable=unreadable)
    }
    is_configured = bool(addresses or unreadable)
    for own in host:
        if _text(_INTERFACES / own.interface / "address").startswith(_VRRP_MACS):
            addresses.setdefault(own.address, VrrpAddress(address=own.address, interface=own.interface))
    return Keepalived(
        addresses=tuple(addresses.values()),
        is_running=bool(commands),
        starts_at_boot=is_symlink(_UNIT_LINK) if _SYSTEMD.is_dir() else is_configured,
        unreadable=tuple(unreadable),
        files=files,
        config_id=own_id,
    )


def read_addresses(file: Path, *, config_id: str, unreadable: list[Path]) -> list[VrrpAddress]:
    """The virtual addresses in a keepalived.conf and the files that it includes.

    Args:
        config_id: selects the lines that start with `@ID` or `@^ID`.
        unreadable: gets the files that exist but cannot be read.
    """
    found = []
    for instance in read_configuration((file,), config_id, unreadable).named("vrrp_instance"):
        for line in instance.inside(*_ADDRESS_BLOCKS):
            device = line.after("dev") or instance.value("interface")
            with suppress(ValueError):
                address = ip_interface(line.keyword).ip
                found.append(
                    VrrpAddress(address=address, interface=device, instance=instance.name, file=line.file)
                )
    return found


def _text(file: Path) -> str:
    try:
        return file.read_text(errors="replace")
    except OSError:
        return ""


def is_moved(address: IpAddress, configuration: Configuration) -> bool:
    """True for a service address, and for an address that is linked to one."""
    linked = configuration.address_backend.companions.values()
    return configuration.gateway.addresses.can_hold(address) or any(address in each for each in linked)
