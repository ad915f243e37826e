"""The operator's configuration: one TOML file, read strictly.

The first paragraph of each field's docstring is its description in docs/reference/settings.md.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from gossipsa.backends.addresses.settings import KINDS, AddressBackendSettings, take_linked
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.config_table import ConfigTable, read_toml
from gossipsa.core.model._cookie_only import CookieOnlySettings
from gossipsa.core.model.ike_addresses import IkeAddresses
from gossipsa.core.model.settings import (
    SEEDS_MAX,
    AddressSettings,
    GatewaySettings,
    ReplicationSettings,
    TakeoverSettings,
)
from gossipsa.core.swim.settings import PROFILES, SwimSettings
from gossipsa.daemon._features.connections.settings import ConnectionSettings
from gossipsa.daemon._features.radius.settings import RadiusSettings
from gossipsa.daemon._features.stops.drain_progress import STOP_LIMIT_MAX_S
from gossipsa.daemon._features.tracking.settings import TrackSettings, take_track
from gossipsa.daemon._features.verify.settings import VerifySettings, take_verify
from gossipsa.daemon._state.state_files import newest_identity, newest_trust_list
from gossipsa.errors import CallerError, ConfigurationError, KernelError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.key_files import read_gateway_keys, read_identity, read_trust_list
from gossipsa.seeds import MESH_PORT as MESH_PORT  # noqa: PLC0414
from gossipsa.seeds import SeedName, take_seeds
from gossipsa.setting_checks import SettingError
from gossipsa.wire.keyring import Keyring

if TYPE_CHECKING:
    from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings

ADMIN_SOCKET = Path("/run/gossipsa/admin.sock")
PRIVATE_KEY_FILE = Path("/etc/gossipsa/private.key")
IDENTITY_FILE = Path("/etc/gossipsa/identity")
TRUST_FILE = Path("/etc/gossipsa/trust")
STATE_DIRECTORY = Path("/var/lib/gossipsa")
IKE_PORT = 500
IKE_NAT_PORT = 4500

_DRAIN_ON_STOP_MS = 60_000
_METRICS_PORT = 7947
_MS_PER_S = 1_000
_HIGHEST_PORT = 65_535
_DEFAULT_MEANS = AddressBackendSettings()
_DEFAULT_CONNECTIONS = ConnectionSettings()
_NO_TRACKING = TrackSettings()
_NO_DRILLS = VerifySettings()
_DEFAULT_RADIUS = RadiusSettings()
_TABLES = (
    "gateway",
    "mesh",
    "ike",
    "addresses",
    "kernel",
    "replication",
    "connections",
    "takeover",
    "track",
    "verify",
    "radius",
    "swim",
    "admin",
    "metrics",
    "log",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfiguration:
    """The settings of `[log]`."""

    level: str = "info"
    """The lowest level that is written to standard error: `"debug"`, `"info"`, `"warning"` or `"error"`."""
    format: Literal["text", "json"] = "text"
    """`"text"` writes `key=value` pairs. `"json"` writes one JSON object per line."""
    events_file: Path | None = None
    """A file to which every event is appended as one JSON object per line, whatever `level` is. To rotate the
    file, rename it: gossipsa creates a new one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Configuration:
    """All settings in the configuration file."""

    file: Path
    gateway: GatewaySettings
    listen: Endpoint
    """The local address and port for mesh traffic, UDP and TCP. The default port is 7946. Allow it through
    the firewall from other gateways only."""
    private_key_file: Path
    """This gateway's private key, created by `gossipsa init` or `gossipsa genkey`. The file is refused if its
    group or other users have any permission on it."""
    identity_file: Path
    """This gateway's mesh identity, signed by the mesh authority. It holds the gateway's name, site, zone and
    expiry date. A renewed identity takes effect without a restart, through `gossipsa renew` or a reload. An
    identity with another name or key needs a restart."""
    trust_file: Path
    """The trust list to start with, written by `gossipsa join` or `gossipsa authority`. Newer versions arrive
    from other gateways and are stored in `state_directory`."""
    state_directory: Path
    """The directory for state that must survive a restart, such as the newest trust list, the addresses of
    other gateways, and whether this gateway is draining. It holds no keys."""
    leave_on_stop: bool
    """Whether a stopping daemon tells the mesh that it is leaving. If true, the gateway is shown as `left`,
    and otherwise as `failed`. Either way, it keeps its clients for as long as its IKE daemon answers liveness
    probes."""
    charon: CharonSettings | None
    """The IKE daemon on this gateway: `"strongswan"`, or `"none"` for demos and tests, where clients are
    added through the admin socket. `ike = "none"` at the top of the file is short for this table with `daemon
    = "none"`.

    The field is None for `"none"`."""
    xfrm: XfrmSettings | None
    """Where SAs are installed: `"xfrm"` for the Linux kernel, or `"memory"` for an ESP implementation inside
    the daemon, which is for demos and needs `[ike] daemon = "none"`. `kernel = "memory"` at the top of the
    file is short for this table with `backend = "memory"`.

    The field is None for `"memory"`. The in-memory kernel then listens on `gateway.ike_port`."""
    finds_ike_addresses: bool = False
    """True if `gateway.ike_addresses` follow from the host's addresses, and change with them."""
    public_ike_addresses: tuple[IpAddress, ...] = ()
    """For a gateway behind a 1:1 NAT: the addresses to which clients and other gateways send IKE, at most one
    of each family. If this is not set and the host does not have the `advertise` address itself, IKE is
    assumed to pass the same NAT as the mesh.

    These are the values as written. `gateway.ike_addresses` has the values in effect."""
    ike_probe_port: int
    """The UDP port to which liveness probes for other gateways' IKE daemons are sent. On any port but 500, a
    probe carries the non-ESP marker. With the in-memory kernel the default is `port`."""
    counters_interval_s: float
    """How often ESP sequence numbers are read from the kernel and sent to the replicas; 100 ms to 60 s. After
    a failover, packets from the last interval can be replayed until the client is rekeyed."""
    admin_socket: Path
    """The Unix socket through which commands such as `gossipsa status` talk to the daemon. It is created with
    mode 0600."""
    metrics_listen: Endpoint | None = None
    """The address and port on which Prometheus metrics are served over HTTP, such as `"192.0.2.10:7947"`.
    There is no authentication, so restrict access with a firewall. If this is not set, metrics are available
    only from `gossipsa metrics`."""
    log: LogConfiguration
    address_means: AddressBackendSettings = _DEFAULT_MEANS
    """How this host attracts the traffic for the service addresses that it holds."""
    seed_names: tuple[SeedName, ...] = ()
    """The entries of `[mesh] seeds` that are DNS names. `gateway.seeds` has the addresses."""
    track: TrackSettings = _NO_TRACKING
    """The checks whose failure drains this gateway."""
    connections: ConnectionSettings = _DEFAULT_CONNECTIONS
    """Whether and how connection tracking entries follow their clients."""
    verify: VerifySettings = _NO_DRILLS
    """The failover drills of this gateway's clients."""
    radius: RadiusSettings = _DEFAULT_RADIUS
    """How RADIUS sessions continue after a move."""
    drain_on_stop_s: float = _DRAIN_ON_STOP_MS / _MS_PER_S
    """How long a shutdown, or a stop or restart of strongSwan's unit, may wait for clients and service
    addresses to move to other gateways; at most 80 s. With 0, nothing is moved, and charon disconnects its
    clients."""

    def keyring(self, *, unix_s: int) -> Keyring:
        """Reads private key, identity and trust list.

        Args:
            unix_s: the current time by the host's clock.

        Raises:
            ConfigurationError: a file cannot be used, or the files do not match.
        """
        keys = read_gateway_keys(self.private_key_file)
        identity = newest_identity(read_identity(self.identity_file), self.state_directory)
        trust = newest_trust_list(read_trust_list(self.trust_file), self.state_directory)
        try:
            return Keyring(keys=keys, identity=identity, trust=trust, unix_s=unix_s)
        except CallerError as error:
            raise ConfigurationError(f"{self.identity_file}: {error}") from None


def load_configuration(file: Path) -> Configuration:
    """Reads a configuration file. Raises ConfigurationError, which names the file, the key and the fault."""
    top = ConfigTable(read_toml(file), file=file, known=_known_keys)
    # First, so that a misspelt table is not reported as the settings that are missing from it.
    top.end(keeping=_TABLES)
    gateway = top.take_table("gateway")
    listen = gateway.take_endpoint("listen", default_port=MESH_PORT)
    advertise = gateway.take_endpoint("advertise", listen, default_port=listen.port)
    if advertise.address.is_unspecified or advertise.port == 0:
        raise gateway.error(
            "advertise",
            f"other gateways cannot connect to {advertise}; set `advertise` to the address and port at which "
            "they reach this gateway",
        )
    private_key_file = gateway.take_path("private_key_file", PRIVATE_KEY_FILE)
    identity_file = gateway.take_path("identity_file", IDENTITY_FILE)
    state_directory = gateway.take_path("state_directory", STATE_DIRECTORY)
    leave_on_stop = gateway.take("leave_on_stop", bool, True)
    drain_on_stop_ms = gateway.take_number(
        "drain_on_stop_ms", _DRAIN_ON_STOP_MS, lowest=0, highest=STOP_LIMIT_MAX_S * _MS_PER_S
    )
    mesh = top.take_table("mesh")
    trust_file = mesh.take_path("trust_file", TRUST_FILE)
    seeds, seed_names = take_seeds(mesh, most=SEEDS_MAX)
    mesh.end()
    kernel = _take_section(top, "kernel", "backend", ("xfrm", "memory"))
    ike = _take_section(top, "ike", "daemon", ("strongswan", "none"))
    has_ike_daemon = ike.take_choice("daemon", ("strongswan", "none"), "strongswan") == "strongswan"
    is_memory = kernel.take_choice("backend", ("xfrm", "memory"), "xfrm") == "memory"
    if is_memory and has_ike_daemon:
        raise kernel.error("backend", 'is "memory", which cannot serve strongSwan; set [ike] daemon = "none"')

    local, public = (_take_ike_addresses(ike, key) for key in ("addresses", "public_addresses"))
    # The in-memory kernel has only the clients that a demo gives it, so host addresses do not matter.
    finds_addresses = not local and not is_memory
    if is_memory:
        ike_addresses = IkeAddresses.of(local or (advertise.address,), public)
    else:
        ike_addresses = _pair_addresses(local, public, listen=listen.address, advertised=advertise.address)
    for address in public:
        if address not in ike_addresses.public:
            raise ike.error(
                "public_addresses",
                f"{address} needs a local IPv{address.version} address: add one to `addresses`",
            )
    ike_port = ike.take_number("port", IKE_NAT_PORT, lowest=1, highest=_HIGHEST_PORT)
    default_probe_port = ike_port if is_memory else IKE_PORT
    probe_port = ike.take_number("probe_port", default_probe_port, lowest=1, highest=_HIGHEST_PORT)
    charon = _take_charon(ike) if has_ike_daemon else None
    _refuse_unused(ike, 'daemon = "strongswan"')

    counters_interval_ms = kernel.take_number("counters_interval_ms", 1000, lowest=100, highest=60_000)
    xfrm = None if is_memory else _take_xfrm(kernel, ike_port=ike_port)
    _refuse_unused(kernel, 'backend = "xfrm"')

    addresses = top.take_table("addresses")
    service_addresses = _take_service_addresses(addresses, _DemoAddresses if is_memory else AddressSettings)
    address_means = addresses.take_settings(
        AddressBackendSettings(),
        exclude=frozenset({"by", "command", "linked", "nat"}),
        linked=take_linked(addresses, service_addresses),
        nat=take_linked(addresses, service_addresses, key="nat"),
        by=addresses.take_choice("by", KINDS, "lan"),
        command=addresses.take_texts("command"),
    )
    if is_memory and (
        address_means.companions or (service_addresses.has_any and address_means.by == "route")
    ):
        raise addresses.error(
            "", '`linked`, `nat` and by = "route" need [kernel] backend = "xfrm"; remove them'
        )
    settings = _take_gateway(
        gateway,
        mesh_endpoint=advertise,
        seeds=seeds,
        ike_addresses=ike_addresses,
        ike_port=ike_port,
        swim=_take_swim(top),
        replication=top.take_table("replication").take_settings(ReplicationSettings()),
        takeover=top.take_table("takeover").take_settings(
            CookieOnlySettings() if is_memory else TakeoverSettings()
        ),
        addresses=service_addresses,
    )
    admin = top.take_table("admin")
    admin_socket = admin.take_path("socket", ADMIN_SOCKET)
    admin.end()
    metrics = top.take_table("metrics")
    metrics_listen = (
        metrics.take_endpoint("listen", default_port=_METRICS_PORT) if "listen" in metrics else None
    )
    metrics.end()
    log = _take_log(top.take_table("log"))
    connections = top.take_table("connections").take_settings(ConnectionSettings())
    track = take_track(top.take_table("track"))
    verify = take_verify(top.take_table("verify"))
    radius = top.take_table("radius").take_settings(_DEFAULT_RADIUS)
    top.end()
    return Configuration(
        file=file,
        gateway=settings,
        listen=listen,
        private_key_file=private_key_file,
        identity_file=identity_file,
        trust_file=trust_file,
        state_directory=state_directory,
        leave_on_stop=leave_on_stop,
        drain_on_stop_s=drain_on_stop_ms / _MS_PER_S,
        charon=charon,
        xfrm=xfrm,
        finds_ike_addresses=finds_addresses,
        public_ike_addresses=public,
        ike_probe_port=probe_port,
        counters_interval_s=counters_interval_ms / _MS_PER_S,
        admin_socket=admin_socket,
        metrics_listen=metrics_listen,
        log=log,
        address_means=address_means,
        seed_names=seed_names,
        track=track,
        connections=connections,
        verify=verify,
        radius=radius,
    )


def admin_socket_of(file: Path) -> Path:
    """The admin socket that a configuration names, without reading the rest. Raises ConfigurationError."""
    return ConfigTable(read_toml(file), file=file).take_table("admin").take_path("socket", ADMIN_SOCKET)


def private_key_file_of(file: Path) -> Path:
    """The private key file that a configuration names. Raises ConfigurationError."""
    gateway = ConfigTable(read_toml(file), file=file).take_table("gateway")
    return gateway.take_path("private_key_file", PRIVATE_KEY_FILE)


def _known_keys() -> Mapping[str, Collection[str]]:
    # Loads pyroute2, so it is imported only to explain an error.
    from gossipsa.daemon._settings.config_keys import KEYS  # noqa: PLC0415

    return {"": KEYS, **KEYS}


def _refuse_unused(table: ConfigTable, choice: str) -> None:
    """Ends a table in which some settings are read only with one choice of daemon or backend."""
    if not table.is_finished:
        for key in table.known()[table.path]:
            if key in table:
                raise table.error(key, f"applies only with {choice}; remove it")
    table.end()


def _take_section(top: ConfigTable, name: str, key: str, choices: tuple[str, ...]) -> ConfigTable:
    """A table, or its short form: `ike = "none"` means `[ike]` with `daemon = "none"`."""
    if not top.is_text(name):
        return top.take_table(name)
    choice = top.take_choice(name, choices, choices[0])
    return ConfigTable({key: choice}, file=top.file, path=name, known=top.known)


def _take_ike_addresses(ike: ConfigTable, key: str) -> tuple[IpAddress, ...]:
    addresses = ike.take_addresses(key, ())
    for address in addresses:
        if address.is_unspecified:
            raise ike.error(key, f"clients cannot connect to {address}; name a specific address")
    if len({address.version for address in addresses}) != len(addresses):
        listed = ", ".join(map(str, addresses))
        raise ike.error(key, f"has {listed}, but must have at most one address of each family")
    return addresses


def _pair_addresses(
    local: tuple[IpAddress, ...], public: tuple[IpAddress, ...], *, listen: IpAddress, advertised: IpAddress
) -> IkeAddresses:
    """Complete the configured IKE addresses from the mesh addresses and the host's addresses.

    IKE is taken to pass the same NAT as the mesh. `addresses` may name either side of that NAT, because
    earlier releases had only this one setting.
    """
    # Loads pyroute2, as the kernel's settings do.
    from gossipsa.backends.kernel import host_addresses  # noqa: PLC0415

    inside = advertised
    with suppress(KernelError):
        inside = host_addresses.local_mesh_address(listen, advertised)
        local = local or host_addresses.serving_addresses(advertised, host_addresses.read_host_addresses())
    local = tuple(inside if each == advertised else each for each in local or (inside,))
    return IkeAddresses.of(local, (*public, advertised) if inside in local else public)


def _take_gateway(
    table: ConfigTable,
    *,
    mesh_endpoint: Endpoint,
    seeds: tuple[Endpoint, ...],
    ike_addresses: IkeAddresses,
    ike_port: int,
    swim: SwimSettings,
    replication: ReplicationSettings,
    takeover: TakeoverSettings,
    addresses: AddressSettings,
) -> GatewaySettings:
    capacity = table.take_number("capacity", 100, lowest=0, highest=1_000_000)
    table.end()
    try:
        return GatewaySettings(
            capacity=capacity,
            mesh_endpoint=mesh_endpoint,
            seeds=seeds,
            ike_addresses=ike_addresses.public,
            translated_ike_addresses=ike_addresses.translated,
            ike_port=ike_port,
            swim=swim,
            replication=replication,
            takeover=takeover,
            addresses=addresses,
        )
    except SettingError as error:
        # All other fields were checked when they were read.
        key = "addresses.own" if error.key == "own" else "ike.addresses"
        raise ConfigurationError(f"{table.file}: {key}: {error.complaint}") from None


class _DemoAddresses(AddressSettings, frozen=True):
    """The in-memory kernel's clients may be on the same host."""

    def _is_reachable(self, address: IpAddress) -> bool:
        return address.is_loopback or super()._is_reachable(address)


def _take_service_addresses(table: ConfigTable, kind: type[AddressSettings]) -> AddressSettings:
    own, takes = table.take_addresses("own", ()), table.take_networks("takes")
    with table.checking():
        return kind(own=own, takes=takes)


def _take_swim(top: ConfigTable) -> SwimSettings:
    table = top.take_table("swim")
    profile = table.take_choice("profile", tuple(PROFILES), "lan")
    return table.take_settings(PROFILES[profile])


def _take_charon(ike: ConfigTable) -> CharonSettings:
    pools = ike.take_networks("address_pools")
    return ike.take_settings(CharonSettings(), exclude=frozenset({"address_pools"}), address_pools=pools)


def _take_xfrm(table: ConfigTable, *, ike_port: int) -> XfrmSettings:
    # Imported late: it loads pyroute2, which the in-memory kernel and the command line do not need.
    from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings  # noqa: PLC0415

    return table.take_settings(
        XfrmSettings(), exclude=frozenset({"ike_port", "ike_nat_port"}), ike_nat_port=ike_port
    )


def _take_log(table: ConfigTable) -> LogConfiguration:
    level = table.take_choice("level", ("debug", "info", "warning", "error"), "info")
    line_format = table.take_choice("format", ("text", "json"), "text")
    events_file = table.take_path("events_file") if "events_file" in table else None
    table.end()
    return LogConfiguration(
        level=level, format="json" if line_format == "json" else "text", events_file=events_file
    )
