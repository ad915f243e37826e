"""The operator's configuration: one TOML file, read strictly. `examples/gossipsa.toml` tells of every key."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Literal

from gossipsa.address_means.settings import KINDS, MeansSettings, take_linked
from gossipsa.config_table import ConfigTable, read_toml
from gossipsa.core.settings import (
    SEEDS_MAX,
    AddressSettings,
    GatewaySettings,
    ReplicationSettings,
    TakeoverSettings,
)
from gossipsa.errors import CallerError, ConfigurationError, KernelError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ike_addresses import IkeAddresses
from gossipsa.key_files import read_gateway_keys, read_identity, read_trust_list
from gossipsa.state_files import newest_identity, newest_trust_list
from gossipsa.strongswan.settings import CharonSettings
from gossipsa.swim.settings import PROFILES, SwimSettings
from gossipsa.wire.keyring import Keyring

if TYPE_CHECKING:
    from gossipsa.kernel.xfrm.kernel import XfrmSettings

MESH_PORT = 7946
ADMIN_SOCKET = Path("/run/gossipsa/admin.sock")
PRIVATE_KEY_FILE = Path("/etc/gossipsa/private.key")
IDENTITY_FILE = Path("/etc/gossipsa/identity")
TRUST_FILE = Path("/etc/gossipsa/trust")
STATE_DIRECTORY = Path("/var/lib/gossipsa")
IKE_PORT = 500
IKE_NAT_PORT = 4500

_MS_PER_S = 1_000
_HIGHEST_PORT = 65_535
_DEFAULT_MEANS = MeansSettings()


@dataclass(frozen=True, slots=True, kw_only=True)
class LogConfiguration:
    """What is written where."""

    level: str = "info"
    format: Literal["text", "json"] = "text"
    """Lines on standard error: `key=value`, or one JSON object a line."""
    events_file: Path | None = None
    """Reported events, one JSON object a line, appended."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Configuration:
    """Everything in the file."""

    file: Path
    gateway: GatewaySettings
    listen: Endpoint
    """Mesh port, UDP and TCP; others reach it at `gateway.mesh_endpoint`."""
    private_key_file: Path
    identity_file: Path
    trust_file: Path
    """The trust list to begin with: a newer one that follows from it is kept in `state_directory`."""
    state_directory: Path
    leave_on_stop: bool
    """On SIGTERM, say goodbye to the mesh: then nobody takes this gateway for dead, whatever follows."""
    charon: CharonSettings | None
    """None: no IKE daemon; clients are offered by the admin socket."""
    xfrm: XfrmSettings | None
    """None: the in-memory kernel, which meets clients at `gateway.ike_port`."""
    finds_ike_addresses: bool = False
    """True if `gateway.ike_addresses` follow from the host's addresses, and change with them."""
    public_ike_addresses: tuple[IpAddress, ...] = ()
    """`[ike] public_addresses` as written. `gateway.ike_addresses` has the values in effect."""
    ike_probe_port: int
    """Port at which other gateways' IKE daemons are asked for a sign of life; the non-ESP marker is used on
    every port but 500."""
    counters_interval_s: float
    admin_socket: Path
    metrics_listen: Endpoint | None = None
    """Where metrics are served over HTTP; None: nowhere."""
    log: LogConfiguration
    address_means: MeansSettings = _DEFAULT_MEANS
    """How service addresses come to this host, if it has a part in them."""

    def keyring(self, *, unix_s: int) -> Keyring:
        """Reads private key, identity and trust list.

        Args:
            unix_s: what the host's clock says now.

        Raises:
            ConfigurationError: a file cannot be used, or they do not go together.
        """
        keys = read_gateway_keys(self.private_key_file)
        identity = newest_identity(read_identity(self.identity_file), self.state_directory)
        trust = newest_trust_list(read_trust_list(self.trust_file), self.state_directory)
        try:
            return Keyring(keys=keys, identity=identity, trust=trust, unix_s=unix_s)
        except CallerError as error:
            raise ConfigurationError(f"{self.identity_file}: {error}") from None


def load_configuration(file: Path) -> Configuration:
    """Reads a configuration file. Raises ConfigurationError; the text names file, key and what is wrong."""
    top = ConfigTable(read_toml(file), file=file)
    gateway = top.take_table("gateway")
    listen = gateway.take_endpoint("listen")
    advertise = gateway.take_endpoint("advertise", listen)
    if advertise.address.is_unspecified or advertise.port == 0:
        raise gateway.error("advertise", f"{advertise} is nowhere: say where others reach this gateway")
    private_key_file = gateway.take_path("private_key_file", PRIVATE_KEY_FILE)
    identity_file = gateway.take_path("identity_file", IDENTITY_FILE)
    state_directory = gateway.take_path("state_directory", STATE_DIRECTORY)
    leave_on_stop = gateway.take("leave_on_stop", bool, True)
    mesh = top.take_table("mesh")
    trust_file = mesh.take_path("trust_file", TRUST_FILE)
    seeds = _take_seeds(mesh)
    mesh.end()
    kernel = _take_section(top, "kernel", "backend", ("xfrm", "memory"))
    ike = _take_section(top, "ike", "daemon", ("strongswan", "none"))
    has_ike_daemon = ike.take_choice("daemon", ("strongswan", "none"), "strongswan") == "strongswan"
    is_memory = kernel.take_choice("backend", ("xfrm", "memory"), "xfrm") == "memory"
    if is_memory and has_ike_daemon:
        raise kernel.error("backend", 'the in-memory kernel needs ike = "none"')

    local, public = (_take_ike_addresses(ike, key) for key in ("addresses", "public_addresses"))
    # The in-memory kernel has no clients but those that a demonstration brings.
    finds_addresses = not local and not is_memory
    if is_memory:
        ike_addresses = IkeAddresses.of(local or (advertise.address,), public)
    else:
        ike_addresses = _pair_addresses(local, public, listen=listen.address, advertised=advertise.address)
    for address in public:
        if address not in ike_addresses.public:
            raise ike.error(
                "public_addresses",
                f"{address} needs a local IPv{address.version} address: add that to `addresses`",
            )
    ike_port = ike.take_number("port", IKE_NAT_PORT, lowest=1, highest=_HIGHEST_PORT)
    default_probe_port = ike_port if is_memory else IKE_PORT
    probe_port = ike.take_number("probe_port", default_probe_port, lowest=1, highest=_HIGHEST_PORT)
    charon = _take_charon(ike) if has_ike_daemon else None
    ike.end()

    counters_interval_ms = kernel.take_number("counters_interval_ms", 1000, lowest=100, highest=60_000)
    xfrm = None if is_memory else _take_xfrm(kernel, ike_port=ike_port)
    kernel.end()

    addresses = top.take_table("addresses")
    service_addresses = _take_service_addresses(addresses)
    if service_addresses.has_any and is_memory:
        raise ConfigurationError(f"{file}: addresses: the in-memory kernel has none that could move")
    address_means = addresses.take_settings(
        MeansSettings(),
        exclude=frozenset({"by", "command", "linked"}),
        linked=take_linked(addresses, service_addresses),
        by=addresses.take_choice("by", KINDS, "lan"),
        command=_take_texts(addresses, "command"),
    )
    settings = _take_gateway(
        gateway,
        mesh_endpoint=advertise,
        seeds=seeds,
        ike_addresses=ike_addresses,
        ike_port=ike_port,
        swim=_take_swim(top),
        replication=top.take_table("replication").take_settings(ReplicationSettings()),
        takeover=top.take_table("takeover").take_settings(TakeoverSettings()),
        addresses=service_addresses,
    )
    admin = top.take_table("admin")
    admin_socket = admin.take_path("socket", ADMIN_SOCKET)
    admin.end()
    metrics = top.take_table("metrics")
    metrics_listen = metrics.take_endpoint("listen") if "listen" in metrics else None
    metrics.end()
    log = _take_log(top.take_table("log"))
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
    )


def admin_socket_of(file: Path) -> Path:
    """The admin socket that a configuration names, without reading the rest. Raises ConfigurationError."""
    return ConfigTable(read_toml(file), file=file).take_table("admin").take_path("socket", ADMIN_SOCKET)


def private_key_file_of(file: Path) -> Path:
    """The private key file that a configuration names. Raises ConfigurationError."""
    gateway = ConfigTable(read_toml(file), file=file).take_table("gateway")
    return gateway.take_path("private_key_file", PRIVATE_KEY_FILE)


def _take_section(top: ConfigTable, name: str, key: str, choices: tuple[str, ...]) -> ConfigTable:
    """A table, or its short form: `ike = "none"` means `[ike]` with `daemon = "none"`."""
    if not top.is_text(name):
        return top.take_table(name)
    choice = top.take_choice(name, choices, choices[0])
    return ConfigTable({key: choice}, file=top.file, path=name)


def _take_ike_addresses(ike: ConfigTable, key: str) -> tuple[IpAddress, ...]:
    addresses = ike.take_addresses(key, ())
    if any(address.is_unspecified for address in addresses):
        raise ike.error(key, "must be addresses that clients can send to")
    if key == "public_addresses" and len({address.version for address in addresses}) != len(addresses):
        raise ike.error(key, "must have at most one address of each family")
    return addresses


def _pair_addresses(
    local: tuple[IpAddress, ...], public: tuple[IpAddress, ...], *, listen: IpAddress, advertised: IpAddress
) -> IkeAddresses:
    """Complete the configured IKE addresses from the mesh addresses and the host's addresses.

    IKE is taken to pass the same NAT as the mesh. `addresses` may name either side of that NAT, because
    earlier releases had only this one setting.
    """
    # Loads pyroute2, as the kernel's settings do.
    from gossipsa.kernel import host_addresses  # noqa: PLC0415

    inside = advertised
    with suppress(KernelError):
        inside = host_addresses.local_mesh_address(listen, advertised)
        local = local or host_addresses.serving_addresses(advertised, host_addresses.read_host_addresses())
    local = tuple(inside if each == advertised else each for each in local or (inside,))
    return IkeAddresses.of(local, (*public, advertised) if inside in local else public)


def _take_seeds(table: ConfigTable) -> tuple[Endpoint, ...]:
    texts = table.take("seeds", list, [])
    if len(texts) > SEEDS_MAX:
        raise table.error("seeds", f"are {len(texts)}, but may be {SEEDS_MAX}")
    seeds = []
    for index, text in enumerate(texts):
        entry = ConfigTable({f"seeds[{index}]": text}, file=table.file, path=table.path)
        seed = entry.take_endpoint(f"seeds[{index}]")
        if seed.address.is_unspecified or seed.port == 0:
            raise table.error(f"seeds[{index}]", f"{seed} is nowhere")
        seeds.append(seed)
    return tuple(seeds)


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
    except ConfigurationError as error:
        raise ConfigurationError(f"{table.file}: gateway: {error}") from None


def _take_texts(table: ConfigTable, key: str) -> tuple[str, ...]:
    texts = table.take(key, list, [])
    if any(not isinstance(text, str) or "\0" in text for text in texts):
        raise table.error(key, "must be a list of texts")
    return tuple(texts)


def _take_service_addresses(table: ConfigTable) -> AddressSettings:
    own, takes = table.take_addresses("own", ()), table.take_networks("takes")
    try:
        return AddressSettings(own=own, takes=takes)
    except ConfigurationError as error:
        raise ConfigurationError(f"{table.file}: addresses: {error}") from None


def _take_swim(top: ConfigTable) -> SwimSettings:
    table = top.take_table("swim")
    profile = table.take_choice("profile", tuple(PROFILES), "lan")
    return table.take_settings(PROFILES[profile])


def _take_charon(ike: ConfigTable) -> CharonSettings:
    pools = ike.take_networks("address_pools")
    return ike.take_settings(CharonSettings(), exclude=frozenset({"address_pools"}), address_pools=pools)


def _take_xfrm(table: ConfigTable, *, ike_port: int) -> XfrmSettings:
    # Loads pyroute2, which the in-memory kernel and the command line do without.
    from gossipsa.kernel.xfrm.kernel import XfrmSettings  # noqa: PLC0415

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
