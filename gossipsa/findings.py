"""The result of examining one gateway, as it is sent to other gateways for comparison. No key material."""

from collections.abc import Iterable, Iterator
from enum import StrEnum
from fnmatch import fnmatchcase

import msgspec

_NAMED_MAX = 3
NOT_CHECKED_CODE = "not-checked"


class Check(StrEnum):
    """The subjects of the checks, ordered so that causes come before their effects.

    The previous version discards a whole examination if one of its findings has an unknown subject.
    """

    CONFIGURATION = "configuration"
    IDENTITY = "identity"
    CLOCK = "clock"
    ADDRESSES = "addresses"
    PORTS = "ports"
    MTU = "mtu"
    KERNEL = "kernel"
    CHARON = "charon"
    CONNECTIONS = "connections"
    SECRETS = "secrets"
    CERTIFICATES = "certificates"
    POOLS = "pools"
    ALGORITHMS = "algorithms"
    FIREWALL = "firewall"
    """Only the `doctor` command checks it, on its own host. No examination has a finding about it."""
    MESH = "mesh"
    CLIENTS = "clients"


OF_GATEWAY = tuple(each for each in Check if each not in (Check.FIREWALL, Check.MESH, Check.CLIENTS))
"""The subjects that each gateway examines for itself."""


class Finding(msgspec.Struct, frozen=True, kw_only=True):
    """Something that is wrong, or soon will be."""

    check: Check
    """The check that found it."""
    severity: str = "warning"
    """`problem` if clients cannot be served or cannot fail over now; otherwise `warning`."""
    gateway: str = ""
    """The gateway concerned; empty for the one that was examined."""
    cause: str
    """What is wrong."""
    remedy: str
    """What to do about it."""
    code: str = ""
    """A stable name for this kind of finding, such as `second-manager`; empty if it has none."""
    about: tuple[str, ...] = ()
    """With the codes `second-manager` and `keepalived-address`: the addresses concerned."""


class NotChecked(msgspec.Struct, frozen=True, kw_only=True):
    """Checks that could not run, wholly or in part."""

    checks: tuple[str, ...]
    """The checks concerned, named as in a finding's `check`. A newer version may use other names."""
    gateway: str = ""
    """The gateway concerned; empty for the one that was examined."""
    reason: str
    """Why the checks could not run."""
    remedy: str = ""
    """What to do so that they can run; may be empty."""
    required: bool = False
    """True if it is unknown whether failover works without these checks. `doctor` then fails."""


class ConnectionDigest(msgspec.Struct, frozen=True, kw_only=True):
    """The parts of a connection that must be the same on other gateways."""

    ike_version: str = ""
    """The IKE version, as charon reports it."""
    children: dict[str, str] = {}
    """The mode of each child, by name."""
    local_identity: str = ""
    """The gateway's IKE identity. Empty if charon uses its address."""
    reauth_s: int = 0
    """The reauthentication interval in seconds; 0 for none."""
    authority: str = ""
    """The topmost known issuer of the gateway's certificate, or `itself`. Empty if there is none."""
    authority_key: str = ""
    """The key ID of that issuer, in hexadecimal. Empty if it is unknown."""


class RouteDigest(msgspec.Struct, frozen=True, kw_only=True):
    """The route that the kernel uses for a network."""

    next_hop: str = ""
    """Empty if the network is connected, or the route has no single next hop."""
    works: bool = True
    """False if the route rejects packets, or its next hop does not answer."""
    is_default: bool = False
    """True for a default route."""
    is_outer: bool = False
    """True if it uses the link of a default route."""
    is_connected: bool = False
    """True if the gateway has an address in that network."""
    device: str = ""
    """The interface of a route without a next hop, such as another VPN's tunnel."""


class GatewayDigest(msgspec.Struct, frozen=True, kw_only=True):
    """The settings that must agree between gateways, or must differ."""

    unix_s: float
    """The time by this host's clock, in Unix seconds."""
    charon_version: str = ""
    """charon's version. Empty if charon did not answer; connections, pools and algorithms are then empty
    too."""
    connections: dict[str, ConnectionDigest] = {}
    """The connections that charon has loaded, by name."""
    pools: dict[str, str] = {}
    """The network or range of each pool, by name."""
    reserved_pools: dict[str, str] = {}
    """For the pools whose addresses other gateways can avoid: `leases` with `ike.reserve_leases`, or `ha`."""
    mtu: int = 0
    """The MTU of the interface with the mesh address; 0 if unknown."""
    algorithms: tuple[str, ...] = ()
    """The algorithms that both charon and gossipsa support, by charon's names."""
    ike_ports: tuple[int, ...] = ()
    """charon's UDP ports; empty if unknown."""
    probe_port: int = 0
    """The port to which this gateway sends liveness probes; 0 if unknown."""
    service_addresses: tuple[str, ...] = ()
    """The setting `[addresses] own`."""
    takes: tuple[str, ...] | None = None
    """The setting `[addresses] takes`; None if unknown."""
    linked: dict[str, tuple[str, ...]] = {}
    """The setting `[addresses] linked`."""
    nat: dict[str, tuple[str, ...]] = {}
    """The setting `[addresses] nat`."""
    replicates_connections: bool = False
    """True if the gateway sends and accepts connection tracking entries."""
    forwards: tuple[int, ...] | None = None
    """The IP versions that the host forwards; None if unknown."""
    has_updown: bool = False
    """True if a child has an updown script, which may open the firewall for each client."""
    accepts_first_release: bool = False
    """True only for a gateway of version 0.8.0 whose trust list predates `gossipsa authority end-upgrade`."""
    local_selectors: tuple[str, ...] = ()
    """The address ranges that clients may send to, from the local traffic selectors of all connections."""
    marked_children: dict[str, bool] = {}
    """For each `connection/child` with a fixed mark and no updown script: whether a VTI has that key."""
    routes: dict[str, RouteDigest] | None = None
    """The routes by destination. None unless the gateway has service addresses on a LAN, and no routing
    daemon."""
    closed: dict[str, tuple[str, ...]] = {}
    """For each service address whose link is known: what the firewall is certain to drop if it comes from an
    unknown client, such as `UDP port 500` or `ESP`."""
    ignored: tuple[str, ...] = ()
    """The setting `[drift] ignore`."""
    doubtful: dict[str, tuple[str, ...]] = {}
    """Like `closed`: what the firewall drops, unless a rule applies that gossipsa does not understand."""
    host_only: tuple[str, ...] | None = None
    """The networks that are routed into a bridge for containers or virtual machines. None if unknown."""
    spi_range: tuple[int, int] | None = None
    """`charon.spi_min` and `charon.spi_max`; None if they are not set, or unknown."""
    tables: dict[str, bool] = {}
    """Whether `metrics` and, on a gateway with service addresses, `notify` are configured; empty if
    unknown."""
    charon_timers: dict[str, float] = {}
    """The timers of strongswan.conf, such as `charon.retransmit_tries`, with defaults; empty if unknown."""

    def ignores(self, *items: str) -> bool:
        """True if `[drift] ignore` names one of these items."""
        return any(fnmatchcase(item, pattern) for item in items for pattern in self.ignored)


class Examination(msgspec.Struct, frozen=True, kw_only=True):
    """The result of examining one gateway."""

    findings: tuple[Finding, ...]
    """The problems and warnings that were found."""
    digest: GatewayDigest
    """The settings that `doctor` compares between gateways."""
    checked: tuple[str, ...] = ()
    """The checks that ran completely."""
    not_checked: tuple[NotChecked, ...] = ()
    """The checks that could not run."""


Outcome = Finding | NotChecked


class Survey:
    """Collects the outcomes of checks. A subject counts as checked only if it ran and skipped nothing."""

    def __init__(self) -> None:
        self.findings: list[Finding] = []
        self.not_checked: list[NotChecked] = []
        self._ran: set[Check] = set()

    def run(self, checks: Iterable[Check], outcomes: Iterable[Outcome]) -> None:
        """Record that some checks ran, with their findings and the parts that they had to skip."""
        self.add(outcomes)
        self._ran.update(checks)

    def add(self, outcomes: Iterable[Outcome]) -> None:
        """Record outcomes without counting any subject as checked."""
        for outcome in outcomes:
            if isinstance(outcome, Finding):
                self.findings.append(outcome)
            else:
                self.not_checked.append(outcome)

    @property
    def checked(self) -> tuple[Check, ...]:
        """The subjects that were checked completely."""
        skipped = {check for each in self.not_checked for check in each.checks}
        return tuple(check for check in Check if check in self._ran and check not in skipped)


def problem(
    check: Check, cause: str, remedy: str, *, gateway: str = "", code: str = "", about: tuple[str, ...] = ()
) -> Finding:
    """A fault that keeps clients from being served or from failing over."""
    return Finding(
        check=check, severity="problem", gateway=gateway, cause=cause, remedy=remedy, code=code, about=about
    )


def warning(
    check: Check, cause: str, remedy: str, *, gateway: str = "", code: str = "", about: tuple[str, ...] = ()
) -> Finding:
    """A fault that may cause harm, or will later."""
    return Finding(check=check, gateway=gateway, cause=cause, remedy=remedy, code=code, about=about)


def not_checked(
    *checks: Check, reason: str, remedy: str = "", required: bool = False, gateway: str = ""
) -> NotChecked:
    """Say that checks could not run."""
    names = tuple(check.value for check in checks)
    return NotChecked(checks=names, gateway=gateway, reason=reason, remedy=remedy, required=required)


def as_warnings(skipped: Iterable[NotChecked]) -> Iterator[Finding]:
    """The required checks that could not run, for places that show only findings."""
    for each in skipped:
        if each.required:
            cause = f"not checked ({', '.join(each.checks)}): {each.reason}"
            yield warning(Check(each.checks[0]), cause, each.remedy, code=NOT_CHECKED_CODE)


def named(names: Iterable[str]) -> str:
    """The first few names and a count of the others: a gateway may have hundreds of connections."""
    listed = list(names)
    more = len(listed) - _NAMED_MAX
    return f"{', '.join(listed[:_NAMED_MAX])}{f' and {more} more' if more > 0 else ''}"


def counted(count: int, noun: str) -> str:
    """A number with its noun, such as `1 client` or `2 clients`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"
