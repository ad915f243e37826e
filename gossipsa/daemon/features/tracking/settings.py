"""The settings of `[track]`."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from gossipsa.config_files.config_table import ConfigTable, parse_endpoint
from gossipsa.config_files.setting_checks import SettingError, broken_rule, check_length, check_range
from gossipsa.identifiers import Endpoint, IpAddress

_ENTRIES_MAX = 16
_INTERFACE_BYTES_MAX = 15
_INTERFACE = re.compile(r"[^\s/:\0]+")


@dataclass(frozen=True, slots=True, kw_only=True)
class TrackSettings:
    """What a gateway needs in order to serve clients.

    Raises:
        ConfigurationError: a value cannot be used.
    """

    interfaces: tuple[str, ...] = ()
    """Interfaces that must be up and have a carrier, such as `["eth1"]`; at most 16. The links over
    which clients arrive, and those of linked addresses, are tracked without being listed."""
    probe_routers: bool = True
    """Whether a tracked link also fails when its routers stop answering ARP or neighbour solicitations, which
    are sent five times a second. This finds a link that keeps its carrier but passes no traffic."""
    routes: tuple[IpAddress, ...] = ()
    """Addresses to which the kernel must have a route, such as `["10.0.0.1"]`; at most 16. A default route
    does not count, nor does a route over a link without a carrier. Nothing is sent to these addresses."""
    ping: tuple[IpAddress, ...] = ()
    """Addresses that must answer an ICMP echo request; at most 16."""
    tcp: tuple[Endpoint, ...] = ()
    """Addresses and ports that must accept a TCP connection, such as `["10.0.0.53:53"]`; at most 16."""
    command: tuple[str, ...] = ()
    """A program that must exit with status 0: its absolute path, then its arguments. It is run without a
    shell. The end of its standard error is reported as the problem."""
    interval_s: float = 1.0
    """How often `ping`, `tcp` and `command` are run; 100 ms to 10 min."""
    timeout_s: float = 1.0
    """How long one run may take before it counts as a failure; 10 ms to `interval_s`. A command is then
    killed, with its process group."""
    fall: int = 3
    """How many runs in a row must fail; 2 to 100. With 2, gateways may notice a shared fault too far apart if
    one gets an error at once and another waits for `timeout_s`."""
    down_delay_s: float = 0.4
    """How long a link or route must be down, or how long to wait after the last of `fall` runs, before the
    check counts as failed; 50 ms to 60 s. In this time the other gateways report whether they have the same
    fault, so it must be longer than the round-trip time between gateways."""
    up_delay_s: float = 5.0
    """How long a failed check must pass before it counts as recovered; 1 s to 1 h. A check that is run
    periodically also waits for two intervals. The delay doubles, at most six times, whenever a check
    fails within 10 minutes of its recovery."""

    def __post_init__(self) -> None:
        for key in ("interfaces", "routes", "ping", "tcp"):
            _check_entries(key, getattr(self, key))
        for name in self.interfaces:
            if not _INTERFACE.fullmatch(name) or len(name.encode()) > _INTERFACE_BYTES_MAX:
                raise SettingError(
                    "interfaces",
                    f'"{name}" is not an interface name; write one as `ip link` shows it, such as "eth1"',
                )
        for key, addresses in (
            ("routes", self.routes),
            ("ping", self.ping),
            ("tcp", [each.address for each in self.tcp]),
        ):
            for address in addresses:
                _check_address(key, address)
        for endpoint in self.tcp:
            if endpoint.port == 0:
                raise SettingError("tcp", f"{endpoint} has port 0; name the port of a service")
        if self.command and not self.command[0].startswith("/"):
            raise SettingError(
                "command",
                f'"{self.command[0]}" is not an absolute path; write the program and each argument as a '
                'separate string, as in ["/usr/bin/systemctl", "is-active", "bird"]',
            )
        check_range("interval_s", self.interval_s, 0.1, 600.0)
        check_range("timeout_s", self.timeout_s, 0.01, 600.0)
        if self.timeout_s > self.interval_s:
            raise broken_rule(self, "timeout_s must not exceed interval_s")
        check_range("fall", self.fall, 2, 100)
        check_range("down_delay_s", self.down_delay_s, 0.05, 60.0)
        check_range("up_delay_s", self.up_delay_s, 1.0, 3_600.0)

    @property
    def has_any(self) -> bool:
        """True if at least one check is configured."""
        return bool(self.interfaces or self.routes or self.ping or self.tcp or self.command)


def take_track(table: ConfigTable) -> TrackSettings:
    """Read the table `[track]`. Raises ConfigurationError."""
    try:
        tcp = tuple(map(parse_endpoint, table.take_texts("tcp")))
    except ValueError as error:
        raise table.error("tcp", str(error)) from None
    return table.take_settings(
        TrackSettings(),
        interfaces=table.take_texts("interfaces"),
        routes=table.take_addresses("routes", ()),
        ping=table.take_addresses("ping", ()),
        tcp=tcp,
        command=table.take_texts("command"),
    )


def _check_entries(key: str, entries: Sequence[object]) -> None:
    check_length(key, len(entries), 0, _ENTRIES_MAX)
    for entry in entries:
        if entries.count(entry) > 1:
            raise SettingError(key, f'has "{entry}" twice; remove one')


def _check_address(key: str, address: IpAddress) -> None:
    if address.is_unspecified or address.is_multicast:
        raise SettingError(key, f"{address} is not the address of a host; name one host")
    if address.version == 6 and (address.is_link_local or "%" in str(address)):
        raise SettingError(key, f"{address} is valid on one link only; use a routable address of that host")
