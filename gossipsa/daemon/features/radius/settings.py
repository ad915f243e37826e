"""The settings of `[radius]`."""

from dataclasses import dataclass

from gossipsa.config_files.setting_checks import check_range


@dataclass(frozen=True, slots=True, kw_only=True)
class RadiusSettings:
    """How RADIUS sessions are continued. Servers and secrets come from charon's configuration.

    Raises:
        ConfigurationError: a value is out of its range.
    """

    enabled: bool = True
    """Whether RADIUS accounting and `Session-Timeout` continue after a client moves. Has no effect unless
    strongswan.conf names a server in `charon.plugins.eap-radius`."""
    stop_delay_s: float = 30.0
    """How long to wait after a failed takeover before the session's Stop is sent; 5 s to 1 h. A client that
    is taken over later starts a new session."""

    def __post_init__(self) -> None:
        check_range("stop_delay_s", self.stop_delay_s, 5.0, 3_600.0)
