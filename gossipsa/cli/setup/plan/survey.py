"""Looks at the host for `gossipsa init` and `gossipsa join`. Changes nothing."""

import os
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from ipaddress import ip_address
from pathlib import Path

from gossipsa.backends.kernel.host_addresses import read_host_addresses
from gossipsa.backends.strongswan.errors import CharonUnavailableError
from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    read_charon_configuration,
    split_list,
)
from gossipsa.backends.strongswan.files.pool_listing import Pool, list_pools
from gossipsa.daemon.doctor.charon_facts import VICI_PATHS, CharonFacts, find_charon
from gossipsa.daemon.doctor.interfaces import InterfaceAddress, read_interface_addresses, read_routers
from gossipsa.daemon.doctor.keepalived import Keepalived, find_keepalived
from gossipsa.identifiers import IpAddress

_PROC = Path("/proc")
_START_TIME_FIELD = 19
"""An index into /proc/PID/stat, counted from the field after the process name: see proc(5)."""
_DAEMONS = ("charon", "charon-systemd")
_PLUGIN_DIRECTORIES = (
    Path("/usr/lib/ipsec/plugins"),
    Path("/usr/lib64/ipsec/plugins"),
    Path("/usr/lib64/strongswan/plugins"),
    Path("/usr/lib/strongswan/plugins"),
    Path("/usr/local/lib/ipsec/plugins"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class HostSurvey:
    """The state of a host."""

    addresses: tuple[InterfaceAddress, ...]
    keepalived: Keepalived
    files: CharonConfiguration
    charon: CharonFacts | None
    """None if charon does not answer over VICI."""
    why_no_charon: str = ""
    is_charon_running: bool = False
    charon_started_s: float | None = None
    """When the running charon started, in Unix time; None if its process is not visible."""
    installed_plugins: frozenset[str] | None = None
    """None if no plugin directory was found, as with a monolithic build."""
    routers: tuple[tuple[IpAddress, str], ...] = ()
    """The next hops of IPv4 routes, each with its interface."""
    every_address: frozenset[IpAddress] = frozenset()
    """Includes secondary and deprecated addresses, which keepalived's often are."""

    @property
    def settings(self) -> Mapping[str, str]:
        """The settings of strongswan.conf by dotted names."""
        return self.files.settings

    @property
    def pools(self) -> tuple[Pool, ...]:
        """The pools that the files define, and those that only the running charon has."""
        configured = list_pools(self.files)
        names = {pool.name for pool in configured if pool.bounds is not None}
        loaded = self.charon.all_pools if self.charon else ()
        only_loaded = {pool.name: pool for pool in loaded if pool.name not in names and pool.bounds}
        return (*(pool for pool in configured if pool.name not in only_loaded), *only_loaded.values())

    @property
    def ike_addresses(self) -> frozenset[IpAddress]:
        """The local addresses that charon's connections name."""
        texts = [
            value
            for path, value in self.files.swanctl.values.items()
            if path[0] == "connections" and path[2:] == ("local_addrs",)
        ]
        for each in self.files.connections.values():
            texts.append(each.conn.settings.get(each.local_side, "") if each.conn else "")
        named: set[IpAddress] = set()
        for text in split_list(",".join(texts)):
            with suppress(ValueError):
                named.add(ip_address(text))
        for connection in self.charon.connections.values() if self.charon else ():
            named.update(connection.listed.local_addresses)
        return frozenset(named)

    def has_address(self, address: IpAddress) -> bool:
        """True if an interface has the address now."""
        return address in self.every_address or any(each.address == address for each in self.addresses)

    def describe_charon(self) -> str:
        """One sentence on the state of charon."""
        if self.charon is not None:
            connections = ", ".join(sorted(self.charon.connections)) or "none"
            return f"charon {self.charon.version} at {self.charon.vici_path}; connections: {connections}"
        if self.is_charon_running:
            return f"charon is running, but does not answer over VICI ({self.why_no_charon})"
        return "charon is not running"


def survey_host(vici: Path | None = None) -> HostSurvey:
    """Look at the host. Raises KernelError.

    Args:
        vici: charon's socket. By default the one in strongswan.conf, then the usual places.
    """
    daemon, started_s = _running_daemon()
    files = read_charon_configuration(daemon=daemon or "charon")
    configured = configured_vici(files.settings)
    paths = (vici,) if vici else (configured,) if configured else VICI_PATHS
    charon, complaints = None, []
    for path in paths:
        try:
            charon = find_charon((path,))
            break
        except CharonUnavailableError as error:
            complaints.append(str(error))
    if charon is not None and charon.daemon != daemon:
        files = read_charon_configuration(daemon=charon.daemon)
    addresses = read_interface_addresses()
    plugins = [file for each in _PLUGIN_DIRECTORIES for file in each.glob("libstrongswan-*.so")]
    return HostSurvey(
        addresses=addresses,
        keepalived=find_keepalived(addresses),
        every_address=frozenset(each.address for each in read_host_addresses(every=True)),
        files=files,
        routers=read_routers(),
        charon=charon,
        why_no_charon="" if charon else complaints[0],
        is_charon_running=charon is not None or daemon is not None,
        charon_started_s=started_s,
        installed_plugins=frozenset(each.stem.removeprefix("libstrongswan-") for each in plugins) or None,
    )


def configured_vici(settings: Mapping[str, str]) -> Path | None:
    """The Unix socket that strongswan.conf sets for VICI, if any."""
    uri = settings.get("charon.plugins.vici.socket", "")
    return Path(uri.removeprefix("unix://")) if uri.startswith("unix:///") else None


def _running_daemon() -> tuple[str | None, float | None]:
    """The name and the start time of the IKE daemon that runs in this network namespace."""
    for process in _PROC.glob("[0-9]*"):
        with suppress(OSError, ValueError):
            name = (process / "comm").read_text().strip()
            if name in _DAEMONS:
                with suppress(PermissionError):
                    if (process / "ns/net").readlink() != (_PROC / "thread-self/ns/net").readlink():
                        continue
                ticks = int((process / "stat").read_text().rpartition(")")[2].split()[_START_TIME_FIELD])
                boot_s = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME)
                return name, boot_s + ticks / os.sysconf("SC_CLK_TCK")
    return None, None
