"""What charon's files configure, in one form for swanctl.conf and ipsec.conf gateways.

VICI reports neither the pools of a connection nor its updown script, and no pool of ipsec.conf.
"""

import os
import socket
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from ipaddress import ip_address
from pathlib import Path

from gossipsa.backends.strongswan.files.configuration_file import (
    SettingsFile,
    find_file,
    find_swanctl_file,
    read_settings_file,
    settings_of_daemon,
)
from gossipsa.backends.strongswan.files.ipsec_conf import IpsecConnection, read_ipsec_conf

_FIREWALL_SCRIPT = "ipsec _updown iptables"
"""What `leftfirewall=yes` stands for."""
_CLIENT_CHOOSES = frozenset({"%modeconfig", "%modecfg", "%config", "%cfg", "%config4", "%config6"})


class Source(StrEnum):
    """Where a connection or a pool is defined."""

    SWANCTL = "swanctl.conf"
    IPSEC_CONF = "ipsec.conf"
    HA = "ha plugin"
    """Pools only: charon.plugins.ha.pools in strongswan.conf."""
    EXTERNAL = "external"
    """Pools only: DHCP, RADIUS or an SQL database assigns the addresses."""
    UNDEFINED = "undefined"
    """Pools only: a connection names the pool, and no file that was read defines it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfiguredChild:
    """A child of swanctl.conf, or the CHILD_SA settings of a `conn`."""

    updown: str = ""
    local_selectors: tuple[str, ...] = ()
    remote_selectors: tuple[str, ...] = ()
    """As written: `remote_ts` or `rightsubnet`. Empty means dynamic."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ConfiguredConnection:
    """A connection of swanctl.conf, or a `conn` of ipsec.conf that starter loads."""

    name: str
    source: Source
    file: Path
    pools: tuple[str, ...] = ()
    """Names of its pools. charon names a pool of ipsec.conf by its text, such as `10.1.0.0/24`."""
    inline_pools: tuple[str, ...] = ()
    """The entries of `pools` that `rightsourceip` defines as a network, range or address."""
    pools_file: Path | None = None
    """The file with its `pools` or `rightsourceip` line."""
    dns: tuple[str, ...] = ()
    """`rightdns`. In swanctl.conf, DNS servers belong to the pool."""
    children: Mapping[str, ConfiguredChild] = field(default_factory=dict)
    conn: IpsecConnection | None = None
    """All keywords, if the source is ipsec.conf."""
    local_side: str = "left"
    """Which side of the `conn` is this gateway."""
    local_addresses: tuple[str, ...] = ()
    """The entries of `local_addrs`, or of the local side's `left` or `right`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CharonConfiguration:
    """The files of one strongSwan installation. Holds no secret."""

    file: Path | None = None
    """strongswan.conf; None if it was not found."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """The settings of strongswan.conf by dotted name, as the daemon sees them: all under `charon.`."""
    origins: Mapping[str, Path] = field(default_factory=dict)
    """The file that holds each of `settings`."""
    overridden: Mapping[str, Path] = field(default_factory=dict)
    """An earlier file that gives a setting another value."""
    swanctl: SettingsFile = field(default_factory=SettingsFile)
    """The sections `connections` and `pools` of swanctl.conf."""
    connections: Mapping[str, ConfiguredConnection] = field(default_factory=dict)
    secrets_file: Path | None = None
    """ipsec.secrets, if it exists. It is never opened."""
    unreadable: Mapping[Path, str] = field(default_factory=dict)
    """Files that exist but could not be read, with the reason."""

    @property
    def uses_ipsec_conf(self) -> bool:
        """True if ipsec.conf defines a connection."""
        return any(each.source is Source.IPSEC_CONF for each in self.connections.values())

    def reduced_to(self, loaded: Mapping[str, Collection[str]], *, has_stroke: bool) -> CharonConfiguration:
        """Return this configuration without the connections that charon has not loaded.

        Args:
            loaded: the children of each connection that VICI lists. charon merges a `conn` into an earlier
                one with the same IKE settings, and then lists it as a child.
            has_stroke: charon has the plugin through which it gets ipsec.conf and ipsec.secrets.
        """
        children = {child for each in loaded.values() for child in each} if has_stroke else set()
        kept = {each.name: each for each in _swanctl_connections(self.swanctl) if each.name in loaded}
        for name, each in self.connections.items():
            if each.source is Source.IPSEC_CONF and name in children:
                kept[name] = each
        return replace(self, connections=kept, secrets_file=self.secrets_file if has_stroke else None)


def read_charon_configuration(*, daemon: str = "charon") -> CharonConfiguration:
    """Read strongswan.conf, swanctl.conf and ipsec.conf. Needs no running charon, and never raises.

    Args:
        daemon: `charon` or `charon-systemd`.
    """
    file = find_file()
    main = read_settings_file(file)
    settings = settings_of_daemon(main.dotted(), daemon)
    origins = settings_of_daemon({".".join(path): str(each) for path, each in main.origins.items()}, daemon)
    swanctl = read_settings_file(find_swanctl_file())
    swanctl.values = {path: each for path, each in swanctl.values.items() if path[0] != "secrets"}
    ipsec = read_ipsec_conf(Path(settings.get("starter.config_file") or file.parent / "ipsec.conf"))
    secrets = Path(settings.get("charon.plugins.stroke.secrets_file") or file.parent / "ipsec.secrets")
    connections = [
        *_swanctl_connections(swanctl),
        *(_ipsec_connection(each) for each in ipsec.connections.values() if not each.is_ignored),
    ]
    unreadable = {**main.unreadable, **swanctl.unreadable, **ipsec.unreadable}
    return CharonConfiguration(
        file=None if _is_missing(file) else file,
        settings=settings,
        origins={name: Path(each) for name, each in origins.items()},
        overridden={".".join(path): each for path, each in main.overridden.items()},
        swanctl=swanctl,
        connections={each.name: each for each in connections},
        secrets_file=None if _is_missing(secrets) else secrets,
        unreadable={each: why for each, why in unreadable.items() if not _is_missing(each)},
    )


def split_list(value: str) -> tuple[str, ...]:
    """The items of a comma-separated setting."""
    return tuple(filter(None, (each.strip() for each in value.split(","))))


def _is_missing(file: Path) -> bool:
    try:
        os.stat(file)
    except PermissionError:
        return False
    except OSError, ValueError:
        return True
    return False


def _swanctl_connections(swanctl: SettingsFile) -> Iterator[ConfiguredConnection]:
    files: dict[str, Path] = {}
    children: dict[str, dict[str, dict[str, str]]] = {}
    for path, value in swanctl.values.items():
        match path:
            case ("connections", name, "children", child, key):
                children.setdefault(name, {}).setdefault(child, {})[key] = value
        if len(path) > 2 and path[0] == "connections":
            files.setdefault(path[1], swanctl.origins[path])
    for name, file in files.items():
        yield ConfiguredConnection(
            name=name,
            source=Source.SWANCTL,
            file=file,
            pools=split_list(swanctl.values.get(("connections", name, "pools"), "")),
            pools_file=swanctl.origins.get(("connections", name, "pools")),
            local_addresses=split_list(swanctl.values.get(("connections", name, "local_addrs"), "")),
            children={
                child: ConfiguredChild(
                    updown=keys.get("updown", ""),
                    local_selectors=split_list(keys.get("local_ts", "")),
                    remote_selectors=split_list(keys.get("remote_ts", "")),
                )
                for child, keys in children.get(name, {}).items()
            },
        )


def _ipsec_connection(conn: IpsecConnection) -> ConfiguredConnection:
    settings = conn.settings
    is_swapped = any(map(is_own_address, split_list(settings.get("right", ""))))
    local, remote = ("right", "left") if is_swapped else ("left", "right")
    pools = [
        each for each in split_list(settings.get(f"{remote}sourceip", "")) if each not in _CLIENT_CHOOSES
    ]
    has_firewall = settings.get(f"{local}firewall") == "yes"
    child = ConfiguredChild(
        updown=_FIREWALL_SCRIPT if has_firewall else settings.get(f"{local}updown", ""),
        local_selectors=split_list(settings.get(f"{local}subnet", "")),
        remote_selectors=split_list(settings.get(f"{remote}subnet", "")),
    )
    return ConfiguredConnection(
        name=conn.name,
        source=Source.IPSEC_CONF,
        file=conn.file,
        pools=tuple(each.removeprefix("%") for each in pools),
        inline_pools=tuple(each for each in pools if not each.startswith("%")),
        pools_file=conn.origins[f"{remote}sourceip"][0] if pools else None,
        dns=split_list(settings.get(f"{remote}dns", "")),
        children={conn.name: child},
        conn=conn,
        local_side=local,
        local_addresses=split_list(settings.get(local, "")),
    )


def is_own_address(text: str) -> bool:
    """True for an address of this host. charon takes `right` for the local side if it names one."""
    try:
        address = ip_address(text)
        family = socket.AF_INET if address.version == 4 else socket.AF_INET6
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            # Connecting a UDP socket sends nothing. A local address is its own source address.
            probe.connect((text, 9))
            return ip_address(probe.getsockname()[0]) == address
    except OSError, ValueError:
        return False
