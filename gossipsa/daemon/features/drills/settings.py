"""The settings of `[verify]`."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from ipaddress import ip_address

from gossipsa.config_files.config_table import ConfigTable, parse_endpoint
from gossipsa.config_files.setting_checks import SettingError, broken_rule, check_length, check_range
from gossipsa.identifiers import Endpoint, IpAddress

TARGETS_MAX = 8
ADDRESSES_MAX = 8
TIMEOUT_MAX_S = 10.0
PING = 0
"""The port of a target that is pinged."""
_DAY_S = 86_400.0


@dataclass(frozen=True, slots=True, kw_only=True)
class DrillSettings:
    """What the failover drills of this gateway test, and how often.

    Raises:
        ConfigurationError: a value cannot be used.
    """

    targets: tuple[Endpoint, ...] = ()
    """Hosts that this gateway's clients must reach after a failover; at most 8. An address is pinged, and an
    address with a port gets a TCP connection request: `["10.0.8.80", "10.0.8.53:53"]`."""
    addresses: tuple[IpAddress, ...] = ()
    """Virtual IPs for the synthetic client, which no real client ever gets; at most 8. Needed only for a pool
    that is a range, and for addresses from DHCP, RADIUS or SQL. Give each gateway its own."""
    interval_s: float = 3_600.0
    """How often the drills run; 10 s to 30 days. They also run after a start or a move, and when clients get
    no replies. With 0, only commands such as `gossipsa verify` run them."""
    age_max_s: float = _DAY_S
    """A drill that passed longer ago than this counts as not checked; 20 s to 365 days."""
    timeout_s: float = 3.0
    """How long a drill waits for the first reply, which includes the time that routers need to learn the
    client's route; 500 ms to 10 s."""
    packet_bytes: int = 1_500
    """The size of the ping that tests the MTU; 576 to 1500. It is reduced to what fits into the tunnel. Lower
    it if your clients never send larger packets, for example because the gateways clamp the TCP MSS."""

    def __post_init__(self) -> None:
        check_length("targets", len(self.targets), 0, TARGETS_MAX)
        check_length("addresses", len(self.addresses), 0, ADDRESSES_MAX)
        for address in self.addresses:
            if not is_host_address(address):
                raise SettingError("addresses", f"{address} cannot be a virtual IP; use a routable address")
        check_range("interval_s", self.interval_s, 10.0, 30 * _DAY_S, or_zero=True)
        check_range("age_max_s", self.age_max_s, 20.0, 365 * _DAY_S)
        if self.age_max_s <= self.interval_s:
            raise broken_rule(self, "age_max_s must be greater than interval_s")
        check_range("timeout_s", self.timeout_s, 0.5, TIMEOUT_MAX_S)
        check_range("packet_bytes", self.packet_bytes, 576, 1_500)


def take_drill_settings(table: ConfigTable) -> DrillSettings:
    """Read the table `[verify]`. Raises ConfigurationError."""
    try:
        targets = parse_targets(table.take_texts("targets"))
    except ValueError as error:
        raise table.error("targets", str(error)) from None
    addresses = tuple(dict.fromkeys(table.take_addresses("addresses", ())))
    return table.take_settings(DrillSettings(), targets=targets, addresses=addresses)


def parse_targets(texts: Sequence[str]) -> tuple[Endpoint, ...]:
    """Read targets, and drop repeated ones. Raises ValueError."""
    if len(texts) > TARGETS_MAX:
        raise ValueError(f"{len(texts)} targets are too many; name at most {TARGETS_MAX}")
    return tuple(dict.fromkeys(map(_parse_target, texts)))


def target_text(target: Endpoint) -> str:
    """A target as the operator writes it."""
    return str(target.address if target.port == PING else target)


def targets_text(targets: Iterable[Endpoint]) -> str:
    """Targets, separated by commas."""
    return ", ".join(map(target_text, targets))


def is_host_address(address: IpAddress) -> bool:
    """True for a unicast address that routers forward."""
    is_special = address.is_unspecified or address.is_multicast or address.is_reserved
    return not (is_special or address.is_loopback or address.is_link_local or "%" in str(address))


def _parse_target(text: str) -> Endpoint:
    try:
        target = Endpoint(ip_address(text), PING)
    except ValueError:
        if ":" not in text:
            raise ValueError(
                f'"{text}" is not an IP address; write a target as "10.0.8.80" or "10.0.8.80:443"'
            ) from None
        target = parse_endpoint(text)
        if target.port == PING:
            raise ValueError(f'"{text}" has port 0; name the port of a service, or no port') from None
    if not is_host_address(target.address):
        raise ValueError(f"{target.address} cannot be reached through a tunnel; name a routable host")
    return target
