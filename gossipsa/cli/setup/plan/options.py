"""What the operator asked `gossipsa init` to configure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from gossipsa.cli.setup.plan.toml_edit import TomlValue
from gossipsa.identifiers import Endpoint, IpAddress, IpNetwork


@dataclass(frozen=True, slots=True, kw_only=True)
class SetupOptions:
    """The options of one run. An option that is absent leaves its setting as it is."""

    config: Path
    command: str = "gossipsa init"
    """The start of a command that repeats this run for the same gateway."""
    listen: Endpoint | None = None
    advertise: Endpoint | None = None
    vici: Path | None = None
    service_addresses: tuple[IpAddress, ...] = ()
    standby_for: tuple[IpNetwork, ...] = ()
    linked: tuple[tuple[IpAddress, IpAddress], ...] = ()
    """Pairs of a service address and an address that moves with it."""
    address_method: str | None = None
    address_command: tuple[str, ...] = ()
    pools: Mapping[str, IpNetwork] = field(default_factory=dict)
    settings: tuple[tuple[str, str, TomlValue], ...] = ()
    """Further settings of gossipsa.toml, each as table, key and value."""
