"""The settings of `[connections]`."""

from dataclasses import dataclass

from gossipsa.config_files.setting_checks import check_range


@dataclass(frozen=True, slots=True, kw_only=True)
class ConnectionSettings:
    """The replication of connection tracking and NAT entries.

    Raises:
        ConfigurationError: a value is out of range.
    """

    replicate: bool = True
    """Whether clients' connection tracking and NAT entries follow them to another gateway. It has no effect
    while the kernel tracks no connections. If false, this gateway neither sends nor accepts entries."""
    per_client_max: int = 4_096
    """The most entries that are replicated for one client; 1 to 262,144. Raise it on all gateways for a large
    site behind one tunnel."""

    def __post_init__(self) -> None:
        check_range("per_client_max", self.per_client_max, 1, 262_144)
