"""What `gossipsa check` reports about service addresses."""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.backends.strongswan.configuration_file import is_enabled, strongswan_setting
from gossipsa.daemon.config import Configuration

ROAM_EVENTS = "charon.plugins.kernel-netlink.roam_events"


def describe_addresses(configuration: Configuration) -> Iterator[str]:
    """Describes the configured service addresses; yields nothing if there are none."""
    settings = configuration.gateway.addresses
    if settings.own:
        yield f"service addresses, moved by {configuration.address_means.by}: {_listed(settings.own)}"
    if settings.takes:
        yield f"standby for service addresses in {_listed(settings.takes)}"


def address_complaints(configuration: Configuration) -> Iterator[str]:
    """Settings that would harm the clients of service addresses."""
    settings = configuration.gateway.addresses
    if not settings.has_any or configuration.charon is None:
        return
    try:
        # `check` does not ask which daemon runs. charon-systemd reads its own section first.
        value = strongswan_setting(ROAM_EVENTS.replace("charon", "charon-systemd", 1))
        follows = is_enabled(value or strongswan_setting(ROAM_EVENTS), default=True)
    except OSError as error:
        yield f"cannot find out whether {ROAM_EVENTS} is `no`: {error.filename}: {error.strerror}"
        return
    if follows:
        yield (
            f"{ROAM_EVENTS} is not `no`: whenever a service address is added or removed, charon announces "
            "other addresses to its clients, and some clients lose their connection. Set it to `no`, and "
            "restart charon"
        )
    if settings.own and not settings.takes:
        yield (
            "this gateway is not a standby for any other gateway's service address: "
            "add their networks to `[addresses] takes`"
        )


def _listed(values: tuple[object, ...]) -> str:
    return ", ".join(map(str, values))
