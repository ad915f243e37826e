"""Reads the RADIUS servers and secrets from the settings of charon's `eap-radius` plugin."""

import re
import socket
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from ipaddress import ip_address

from gossipsa.backends.strongswan.files.configuration_file import (
    is_enabled,
    read_settings,
    settings_of_daemon,
)
from gossipsa.identifiers import Endpoint, IpAddress, Secret

_PLUGIN = "charon.plugins.eap-radius."
_AUTH_PORT, _ACCT_PORT = 1812, 1813
_SERVERS_MAX = 32
_DURATION = re.compile(r"([0-9]{1,9})\s*([smhd]?)")
_UNITS_S = {"": 1, "s": 1, "m": 60, "h": 3_600, "d": 86_400}


@dataclass(frozen=True, slots=True, kw_only=True)
class Server:
    host: str
    """An address or a DNS name."""
    secret: Secret
    auth_port: int = _AUTH_PORT
    acct_port: int = _ACCT_PORT
    source: str = ""
    """The local address to send from; empty to let the kernel choose."""
    preference: int = 0
    addresses: tuple[IpAddress, ...] = ()
    """The addresses of `host`; empty until it is resolved."""

    def endpoints(self) -> Iterator[Endpoint]:
        return (Endpoint(each, port) for each in self.addresses for port in (self.auth_port, self.acct_port))


@dataclass(frozen=True, slots=True, kw_only=True)
class PluginSettings:
    """The settings of `eap-radius` that matter to gossipsa."""

    servers: tuple[Server, ...] = ()
    """The most preferred first."""
    accounting: bool = False
    interval_s: int = 0
    """The time between Interim-Updates if the server names none."""
    requires_virtual_ip: bool = False


def read_plugin_settings(daemon: str, before: PluginSettings) -> PluginSettings:
    """Read strongswan.conf, and resolve the servers' names. Blocks.

    Args:
        daemon: `charon` or `charon-systemd`.
        before: the previous result. A name that cannot be resolved now keeps its addresses.
    """
    plugin = plugin_settings(settings_of_daemon(read_settings(), daemon))
    known = {server.host: server.addresses for server in before.servers}
    servers = (
        replace(each, addresses=_resolve(each.host) or known.get(each.host, ())) for each in plugin.servers
    )
    return replace(plugin, servers=tuple(servers))


def plugin_settings(settings: Mapping[str, str]) -> PluginSettings:
    """Interpret charon's settings as `load_configs` in eap_radius_plugin.c does. No IO."""
    own = {name.removeprefix(_PLUGIN): value for name, value in settings.items() if name.startswith(_PLUGIN)}
    own = {name: value for name, value in own.items() if value}
    servers = sorted(_servers(own), key=lambda server: -server.preference)
    interval = _DURATION.fullmatch(own.get("accounting_interval", ""))
    return PluginSettings(
        servers=tuple(servers[:_SERVERS_MAX]),
        accounting=is_enabled(own.get("accounting"), default=False),
        interval_s=min(2**32, int(interval[1]) * _UNITS_S[interval[2]]) if interval else 0,
        requires_virtual_ip=is_enabled(own.get("accounting_requires_vip"), default=False),
    )


def _servers(own: Mapping[str, str]) -> Iterator[Server]:
    port, source = _port(own.get("port"), _AUTH_PORT), own.get("source", "")
    if "server" in own:
        # With this older form, charon ignores the section `servers`.
        if "secret" in own:
            yield Server(host=own["server"], secret=_secret(own["secret"]), auth_port=port, source=source)
        return
    for name, host in own.items():
        section = name.removesuffix("address")
        if name.startswith("servers.") and name.endswith(".address") and f"{section}secret" in own:
            yield Server(
                host=host,
                secret=_secret(own[f"{section}secret"]),
                auth_port=_port(own.get(f"{section}auth_port"), _port(own.get(f"{section}port"), port)),
                acct_port=_port(own.get(f"{section}acct_port"), _ACCT_PORT),
                source=own.get(f"{section}source", source),
                preference=_integer(own.get(f"{section}preference"), 0),
            )


def _secret(text: str) -> Secret:
    return Secret(text.encode(errors="replace"))


def _integer(text: str | None, default: int) -> int:
    try:
        return int(text or "")
    except ValueError:
        return default


def _port(text: str | None, default: int) -> int:
    port = _integer(text, default)
    return port if 0 < port < 2**16 else default


def _resolve(host: str) -> tuple[IpAddress, ...]:
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_DGRAM)
    except OSError, ValueError:
        return ()
    return tuple(dict.fromkeys(ip_address(each[4][0]) for each in found))[:4]
