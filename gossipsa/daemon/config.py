"""The operator's configuration: one TOML file, read strictly.

To add a setting, add a field to its table's settings class, or else to `Configuration`. The first paragraph
of the field's docstring is its description in docs/reference/settings.md.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Literal

from gossipsa.backends.addresses.settings import (
    KINDS,
    AddressBackendSettings,
    take_groups,
    take_linked,
    with_groups,
)
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.config_files.config_table import ConfigTable, read_toml
from gossipsa.config_files.seeds import MESH_PORT, SeedName, take_seeds
from gossipsa.config_files.setting_checks import SettingError
from gossipsa.core.model.cookie_only import CookieOnlySettings
from gossipsa.core.model.ike_addresses import IkeAddresses
from gossipsa.core.model.settings import (
    SEEDS_MAX,
    AddressSettings,
    GatewaySettings,
    ReplicationSettings,
    TakeoverSettings,
)
from gossipsa.core.swim.settings import PROFILES, SwimSettings
from gossipsa.daemon.features.conntrack.settings import ConnectionSettings
from gossipsa.daemon.features.drills.settings import DrillSettings, take_drill_settings
from gossipsa.daemon.features.notify.settings import NotifyProgram, take_program
from gossipsa.daemon.features.radius.settings import RadiusSettings
from gossipsa.daemon.features.steering.settings import take_public, why_not_served
from gossipsa.daemon.features.stops.drain_progress import STOP_LIMIT_MAX_S
from gossipsa.daemon.features.tracking.settings import TrackSettings, take_track
from gossipsa.daemon.settings.declaration import (
    Key,
    Table,
    declared,
    endpoint,
    fields_of,
    flag,
    holds,
    milliseconds,
    number,
    path,
)
from gossipsa.daemon.state.state_files import newest_identity, newest_trust_list
from gossipsa.errors import CallerError, ConfigurationError, KernelError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.key_files import read_gateway_keys, read_identity, read_trust_list
from gossipsa.wire.keyring import Keyring
lazy from gossipsa.backends.kernel import host_addresses
lazy from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings
lazy from gossipsa.daemon.settings.config_keys import KEYS

ADMIN_SOCKET = Path("/run/gossipsa/admin.sock")
PRIVATE_KEY_FILE = Path("/etc/gossipsa/private.key")
IDENTITY_FILE = Path("/etc/gossipsa/identity")
TRUST_FILE = Path("/etc/gossipsa/trust")
STATE_DIRECTORY = Path("/var/lib/gossipsa")
IKE_PORT = 500
IKE_NAT_PORT = 4500

_DRAIN_ON_STOP_MS = STOP_LIMIT_MAX_S * 1_000
_METRICS_PORT = 7947
_SESSION_DAYS = 30
_MS_PER_S = 1_000
_WITHOUT_KEYS = ("rekey_after_planned_move", "has_rekey_interval")
"""The takeover settings that only say whether the file has another key."""
_HIGHEST_PORT = 65_535
_CHOICES = {"ike": ("daemon", ("strongswan", "none")), "kernel": ("backend", ("xfrm", "memory"))}
"""By table, the key that selects an implementation, and its values with the default first."""
_XFRM_PORTS = ("ike_port", "ike_nat_port")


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
    session_days: int = _SESSION_DAYS
    """How many days the session log keeps a session after its end. With 0, this gateway keeps no session
    log, and deletes the one that it has. See docs/monitoring.md#why-did-a-session-end."""


def _take_log(table: ConfigTable) -> LogConfiguration:
    level = table.take_choice("level", ("debug", "info", "warning", "error"), "info")
    line_format = table.take_choice("format", ("text", "json"), "text")
    events_file = table.take_path("events_file") if "events_file" in table else None
    days = table.take_number("session_days", _SESSION_DAYS, lowest=0, highest=3_650)
    table.end()
    return LogConfiguration(
        level=level,
        format="json" if line_format == "json" else "text",
        events_file=events_file,
        session_days=days,
    )


def _take_swim(table: ConfigTable) -> SwimSettings:
    profile = table.take_choice("profile", tuple(PROFILES), "lan")
    return table.take_settings(PROFILES[profile])


def _take_ike_addresses(ike: ConfigTable, key: str) -> tuple[IpAddress, ...]:
    addresses = ike.take_addresses(key, ())
    for address in addresses:
        if address.is_unspecified:
            raise ike.error(key, f"clients cannot connect to {address}; name a specific address")
    if len({address.version for address in addresses}) != len(addresses):
        listed = ", ".join(map(str, addresses))
        raise ike.error(key, f"has {listed}, but must have at most one address of each family")
    return addresses


@dataclass(frozen=True, slots=True, kw_only=True)
class Configuration:
    """All settings in the configuration file. If several fields hold one key, the first describes it."""

    file: Path
    listen: Endpoint = field(metadata=holds(Key("gateway", "listen", endpoint(MESH_PORT, required=True))))
    """The local address and port for mesh traffic, UDP and TCP. The default port is 7946. Allow it through
    the firewall from other gateways only."""
    private_key_file: Path = field(metadata=holds(Key("gateway", "private_key_file", path(PRIVATE_KEY_FILE))))
    """This gateway's private key, created by `gossipsa init` or `gossipsa genkey`. The file is refused if its
    group or other users have any permission on it."""
    identity_file: Path = field(metadata=holds(Key("gateway", "identity_file", path(IDENTITY_FILE))))
    """This gateway's mesh identity, signed by the mesh authority. It holds the gateway's name, site, zone and
    expiry date. A renewed identity takes effect without a restart, through `gossipsa renew` or a reload. An
    identity with another name or key needs a restart."""
    trust_file: Path = field(metadata=holds(Key("mesh", "trust_file", path(TRUST_FILE))))
    """The trust list to start with, written by `gossipsa join` or `gossipsa authority`. Newer versions arrive
    from other gateways and are stored in `state_directory`."""
    state_directory: Path = field(metadata=holds(Key("gateway", "state_directory", path(STATE_DIRECTORY))))
    """The directory for state that must survive a restart, such as the newest trust list, the addresses of
    other gateways, and whether this gateway is draining. It holds no keys."""
    leave_on_stop: bool = field(
        metadata=holds(Key("gateway", "leave_on_stop", flag(default=True)), reloads=True)
    )
    """Whether a stopping daemon tells the mesh that it is leaving. If true, the gateway is shown as `left`,
    and otherwise as `failed`. Either way, it keeps its clients for as long as its IKE daemon answers liveness
    probes."""
    charon: CharonSettings | None = field(metadata=holds(Table("ike", chosen_by="daemon")))
    """The IKE daemon on this gateway: `"strongswan"`, or `"none"` for demos and tests, where clients are
    added through the admin socket. `ike = "none"` at the top of the file is short for this table with `daemon
    = "none"`.

    The field is None for `"none"`."""
    # Quoted, because the dataclass would otherwise load pyroute2 for every command.
    xfrm: "XfrmSettings | None" = field(  # noqa: UP037
        metadata=holds(Table("kernel", chosen_by="backend", without=_XFRM_PORTS))
    )
    """Where SAs are installed: `"xfrm"` for the Linux kernel, or `"memory"` for an ESP implementation inside
    the daemon, which is for demos and needs `[ike] daemon = "none"`. `kernel = "memory"` at the top of the
    file is short for this table with `backend = "memory"`.

    The field is None for `"memory"`. The in-memory kernel then listens on `gateway.ike_port`."""
    gateway: GatewaySettings = field(
        metadata=holds(
            Key("gateway", "advertise", inner="mesh_endpoint"),
            Key("gateway", "capacity", number(100, lowest=0, highest=1_000_000), inner="capacity"),
            Key("mesh", "seeds", inner="seeds"),
            Key("ike", "addresses", _take_ike_addresses, inner="ike_addresses"),
            Key("ike", "addresses", inner="translated_ike_addresses"),
            Key("ike", "port", number(IKE_NAT_PORT, lowest=1, highest=_HIGHEST_PORT), inner="ike_port"),
            Table("addresses", inner="addresses", without=("groups", "taking_ns")),
            Table("replication", fields_of(ReplicationSettings), inner="replication"),
            Table("takeover", inner="takeover", without=_WITHOUT_KEYS),
            Table("swim", _take_swim, inner="swim", chosen_by="profile"),
        )
    )
    """The settings of the core."""
    finds_ike_addresses: bool = field(default=False, metadata=holds(Key("ike", "addresses")))
    """True if `gateway.ike_addresses` follow from the host's addresses, and change with them."""
    public_ike_addresses: tuple[IpAddress, ...] = field(
        default=(), metadata=holds(Key("ike", "public_addresses", _take_ike_addresses))
    )
    """For a gateway behind a 1:1 NAT: the addresses to which clients and other gateways send IKE, at most one
    of each family. If this is not set and the host does not have the `advertise` address itself, IKE is
    assumed to pass the same NAT as the mesh.

    These are the values as written. `gateway.ike_addresses` has the values in effect."""
    ike_probe_port: int = field(metadata=holds(Key("ike", "probe_port")))
    """The UDP port to which liveness probes for other gateways' IKE daemons are sent. On any port but 500, a
    probe carries the non-ESP marker. With the in-memory kernel the default is `port`."""
    counters_interval_s: float = field(
        metadata=holds(Key("kernel", "counters_interval_ms", milliseconds(1_000, lowest=100, highest=60_000)))
    )
    """How often ESP sequence numbers are read from the kernel and sent to the replicas; 100 ms to 60 s. After
    a failover, packets from the last interval can be replayed until the client has sent 64 more, or is
    rekeyed."""
    admin_socket: Path = field(metadata=holds(Key("admin", "socket", path(ADMIN_SOCKET))))
    """The Unix socket through which commands such as `gossipsa status` talk to the daemon. It is created with
    mode 0600. With `ike.reserve_leases`, the list of leases is stored beside it, so its directory should be
    in memory, and must outlast a stop of gossipsa."""
    metrics_listen: Endpoint | None = field(
        default=None,
        metadata=holds(Key("metrics", "listen", endpoint(_METRICS_PORT, required=False)), reloads=True),
    )
    """The address and port on which Prometheus metrics are served over HTTP, such as `"192.0.2.10:7947"`.
    There is no authentication, so restrict access with a firewall. If this is not set, metrics are available
    only from `gossipsa metrics`."""
    log: LogConfiguration = field(metadata=holds(Table("log", _take_log), reloads=True))
    address_backend: AddressBackendSettings = field(
        default_factory=AddressBackendSettings, metadata=holds(Table("addresses"))
    )
    """How this host attracts the traffic for the service addresses that it holds."""
    public_address: IPv4Address | None = field(
        default=None, metadata=holds(Key("addresses", "public", take_public))
    )
    """One IPv4 address on which all gateways are active. The router sends its packets to any of the two to
    four service addresses in `own` and `takes`, and the gateways pass each to its client's owner. Clients
    must then connect to this address only. Needs `by = "lan"`, and the same value on every gateway."""
    seed_names: tuple[SeedName, ...] = field(default=(), metadata=holds(Key("mesh", "seeds"), reloads=True))
    """The entries of `[mesh] seeds` that are DNS names. `gateway.seeds` has the addresses."""
    track: TrackSettings = field(
        default_factory=TrackSettings, metadata=holds(Table("track", take_track), reloads=True)
    )
    """The checks whose failure drains this gateway."""
    connections: ConnectionSettings = field(
        default_factory=ConnectionSettings,
        metadata=holds(Table("connections", fields_of(ConnectionSettings))),
    )
    """Whether and how connection tracking entries follow their clients."""
    notify: tuple[NotifyProgram, ...] = field(
        default=(), metadata=holds(Table("notify", take_program, repeated=True), reloads=True)
    )
    """The programs that run when a service address moves."""
    verify: DrillSettings = field(
        default_factory=DrillSettings, metadata=holds(Table("verify", take_drill_settings), reloads=True)
    )
    """The failover drills of this gateway's clients."""
    radius: RadiusSettings = field(
        default_factory=RadiusSettings, metadata=holds(Table("radius", fields_of(RadiusSettings)))
    )
    """How RADIUS sessions continue after a move."""
    drift_ignore: tuple[str, ...] = field(
        default=(), metadata=holds(Key("drift", "ignore", ConfigTable.take_texts), reloads=True)
    )
    """The items in which this gateway may differ from others, as `gossipsa status` names them, such as
    `"connection backbone"`, `"pool *: dns"` or `"route 10.5.0.0/16"`. `*` matches any text."""
    drain_on_stop_s: float = field(
        default=_DRAIN_ON_STOP_MS / _MS_PER_S,
        metadata=holds(
            Key(
                "gateway",
                "drain_on_stop_ms",
                milliseconds(_DRAIN_ON_STOP_MS, lowest=0, highest=STOP_LIMIT_MAX_S * _MS_PER_S),
            ),
            reloads=True,
        ),
    )
    """How long a shutdown, or a stop or restart of strongSwan's unit, may wait for clients and service
    addresses to move to other gateways; at most 170 s, which the units' timeouts allow. Only a drain that
    keeps making progress takes more than 80 s. With 0, nothing is moved, and charon disconnects its
    clients."""

    @property
    def is_routed(self) -> bool:
        """True if this gateway can hold a service address that its routing daemon announces."""
        return self.xfrm is not None and self.address_backend.by == "route" and self.gateway.addresses.has_any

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
    tables = _take_tables(top)
    values: dict[str, Any] = {"file": file}
    for attribute, setting in declared(Configuration):
        if isinstance(setting, Key) and setting.read is not None:
            values[attribute] = setting.read(tables[setting.table], setting.name)
        elif isinstance(setting, Table) and setting.read is not None and setting.repeated:
            values[attribute] = tuple(map(setting.read, top.take_tables(setting.table)))
        elif isinstance(setting, Table) and setting.read is not None:
            values[attribute] = setting.read(tables[setting.table])
    _take_dependent(tables, values)
    for table in tables.values():
        table.end()
    core = {name.removeprefix("gateway."): values.pop(name) for name in tuple(values) if "." in name}
    try:
        return Configuration(gateway=GatewaySettings(**core), **values)
    except SettingError as error:
        # All other fields were checked when they were read.
        key = "addresses.own" if error.key == "own" else "ike.addresses"
        raise ConfigurationError(f"{file}: {key}: {error.complaint}") from None


def private_key_file_of(file: Path) -> Path:
    """The private key file that a configuration names. Raises ConfigurationError."""
    gateway = ConfigTable(read_toml(file), file=file).take_table("gateway")
    return gateway.take_path("private_key_file", PRIVATE_KEY_FILE)


def _known_keys() -> Mapping[str, Collection[str]]:
    return {"": KEYS, **KEYS}


def _refuse_unused(table: ConfigTable, choice: str) -> None:
    """Ends a table in which some settings are read only with one choice of daemon or backend."""
    if not table.is_finished:
        for key in table.known()[table.path]:
            if key in table:
                raise table.error(key, f"applies only with {choice}; remove it")
    table.end()


def _take_tables(top: ConfigTable) -> dict[str, ConfigTable]:
    names = dict.fromkeys(setting.table for _, setting in declared(Configuration))
    # First, so that a misspelt table is not reported as the settings that are missing from it.
    top.end(keeping=names)
    repeated = {
        each.table for _, each in declared(Configuration) if isinstance(each, Table) and each.repeated
    }
    return {name: _take_table(top, name) for name in names if name not in repeated}


def _take_table(top: ConfigTable, name: str) -> ConfigTable:
    """A table, or its short form: `ike = "none"` means `[ike]` with `daemon = "none"`."""
    if name not in _CHOICES or not top.is_text(name):
        return top.take_table(name)
    key, choices = _CHOICES[name]
    choice = top.take_choice(name, choices, choices[0])
    return ConfigTable({key: choice}, file=top.file, path=name, known=top.known)


def _take_choice(table: ConfigTable) -> str:
    key, choices = _CHOICES[table.path]
    return table.take_choice(key, choices, choices[0])


def _take_dependent(tables: Mapping[str, ConfigTable], values: dict[str, Any]) -> None:
    """Add the settings whose default or meaning depends on others to `values`, by their attribute."""
    gateway, ike, kernel = tables["gateway"], tables["ike"], tables["kernel"]
    listen, ike_port = values["listen"], values["gateway.ike_port"]
    advertise = gateway.take_endpoint("advertise", listen, default_port=listen.port)
    if advertise.address.is_unspecified or advertise.port == 0:
        raise gateway.error(
            "advertise",
            f"other gateways cannot connect to {advertise}; set `advertise` to the address and port at which "
            "they reach this gateway",
        )
    values["gateway.mesh_endpoint"] = advertise
    values["gateway.seeds"], values["seed_names"] = take_seeds(tables["mesh"], most=SEEDS_MAX)
    has_ike_daemon, is_memory = _take_choice(ike) == "strongswan", _take_choice(kernel) == "memory"
    if is_memory and has_ike_daemon:
        raise kernel.error("backend", 'is "memory", which cannot serve strongSwan; set [ike] daemon = "none"')

    local, public = values["gateway.ike_addresses"], values["public_ike_addresses"]
    # The in-memory kernel has only the clients that a demo gives it, so host addresses do not matter.
    values["finds_ike_addresses"] = not local and not is_memory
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
    values["gateway.ike_addresses"] = ike_addresses.public
    values["gateway.translated_ike_addresses"] = ike_addresses.translated
    probe_port = ike_port if is_memory else IKE_PORT
    values["ike_probe_port"] = ike.take_number("probe_port", probe_port, lowest=1, highest=_HIGHEST_PORT)
    values["charon"] = _take_charon(ike) if has_ike_daemon else None
    _refuse_unused(ike, 'daemon = "strongswan"')

    values["xfrm"] = None if is_memory else _take_xfrm(kernel, ike_port=ike_port)
    _refuse_unused(kernel, 'backend = "xfrm"')
    values["gateway.addresses"], values["address_backend"] = _take_addresses(
        tables["addresses"], is_memory=is_memory
    )
    if (shared := values["public_address"]) is not None:
        if is_memory or (values["ike_probe_port"], ike_port) != (IKE_PORT, IKE_NAT_PORT):
            raise tables["addresses"].error(
                "public", 'needs [kernel] backend = "xfrm" and the standard IKE ports'
            )
        settings = values["gateway.addresses"], values["address_backend"]
        if why := why_not_served(shared, *settings, replicas=values["gateway.replication"].replicas):
            raise tables["addresses"].error("public", why)
    groups = values["address_backend"].group
    for address in (each.address for group in groups for each in group.members):
        if address in (listen.address, advertise.address, *local):
            raise tables["addresses"].error(
                "group", f"{address} is this gateway's IKE or mesh address, which cannot move; remove it"
            )
    kind = CookieOnlySettings if is_memory else TakeoverSettings
    takeover = kind(
        rekey_after_planned_move="rekey_after_takeover" in tables["takeover"],
        has_rekey_interval="rekey_interval_ms" in tables["takeover"],
    )
    values["gateway.takeover"] = tables["takeover"].take_settings(takeover, exclude=frozenset(_WITHOUT_KEYS))


def _pair_addresses(
    local: tuple[IpAddress, ...], public: tuple[IpAddress, ...], *, listen: IpAddress, advertised: IpAddress
) -> IkeAddresses:
    """Complete the configured IKE addresses from the mesh addresses and the host's addresses.

    IKE is taken to pass the same NAT as the mesh. `addresses` may name either side of that NAT, because
    earlier versions had only this one setting.
    """
    inside = advertised
    with suppress(KernelError):
        inside = host_addresses.local_mesh_address(listen, advertised)
        local = local or host_addresses.serving_addresses(advertised, host_addresses.read_host_addresses())
    local = tuple(inside if each == advertised else each for each in local or (inside,))
    return IkeAddresses.of(local, (*public, advertised) if inside in local else public)


def _take_addresses(
    addresses: ConfigTable, *, is_memory: bool
) -> tuple[AddressSettings, AddressBackendSettings]:
    service_addresses = _take_service_addresses(addresses, _DemoAddresses if is_memory else AddressSettings)
    address_backend = addresses.take_settings(
        AddressBackendSettings(),
        exclude=frozenset({"by", "command", "linked", "nat", "group"}),
        group=take_groups(addresses),
        linked=take_linked(addresses, service_addresses),
        nat=take_linked(addresses, service_addresses, key="nat"),
        by=addresses.take_choice("by", KINDS, "lan"),
        command=addresses.take_texts("command"),
    )
    if is_memory and (
        address_backend.companions or (service_addresses.has_any and address_backend.by == "route")
    ):
        raise addresses.error(
            "", '`group`, `linked`, `nat` and by = "route" need [kernel] backend = "xfrm"; remove them'
        )
    with addresses.checking():
        return with_groups(service_addresses, address_backend), address_backend


class _DemoAddresses(AddressSettings, frozen=True):
    """The in-memory kernel's clients may be on the same host."""

    def _is_reachable(self, address: IpAddress) -> bool:
        return address.is_loopback or super()._is_reachable(address)


def _take_service_addresses(table: ConfigTable, kind: type[AddressSettings]) -> AddressSettings:
    own, takes = table.take_addresses("own", ()), table.take_networks("takes")
    moves = table.take("move_when_unreachable", bool, True)
    with table.checking():
        return kind(own=own, takes=takes, move_when_unreachable=moves)


def _take_charon(ike: ConfigTable) -> CharonSettings:
    pools = ike.take_networks("address_pools")
    return ike.take_settings(CharonSettings(), exclude=frozenset({"address_pools"}), address_pools=pools)


def _take_xfrm(table: ConfigTable, *, ike_port: int) -> XfrmSettings:
    return table.take_settings(XfrmSettings(), exclude=frozenset(_XFRM_PORTS), ike_nat_port=ike_port)
