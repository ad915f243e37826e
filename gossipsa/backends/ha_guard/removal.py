"""Stops charon from sending keys once gossipsa is uninstalled, and undoes that when it is installed again.

The attached guard covers the running charon until the next reboot. After that nothing guards the port, so
charon's settings must no longer point to it.
"""

from __future__ import annotations

from ipaddress import ip_address
from pathlib import Path

from gossipsa.backends.ha_guard.protection import inspect_protection
from gossipsa.backends.ha_guard.sockets import udp_sockets
from gossipsa.backends.strongswan.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.configuration_file import find_file
from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE
from gossipsa.errors import GossipsaError

_REMOTE = "charon.plugins.ha.remote"
_POOLS = "charon.plugins.ha.pools."
_DAEMONS = ("charon", "charon-systemd")


def disable_charon_settings() -> Path | None:
    """Rename the file that `init` wrote so that charon skips it. Returns its new path, or None.

    Raises:
        GossipsaError: charon's address pools depend on the link, or another file also points charon to the
            port. Nothing was changed.
    """
    for daemon in _DAEMONS:
        _refuse_pools(daemon)
    enabled, disabled = _files()
    was_enabled = enabled.exists()
    if was_enabled:
        _rename(enabled, disabled)
    for daemon in _DAEMONS:
        configuration = read_charon_configuration(daemon=daemon)
        remote = configuration.settings.get(_REMOTE, "")
        if _is_loopback(remote):
            if was_enabled:
                _rename(disabled, enabled)
            raise GossipsaError(
                f"{configuration.origins[_REMOTE]} sets {_REMOTE} = {remote}. Without gossipsa, any local "
                "user could receive clients' keys there. Delete that setting, then try again"
            )
    return disabled if was_enabled else None


def require_running_charon_guarded() -> None:
    """Raise GossipsaError if a running charon would send keys to a free port once gossipsa.socket stops."""
    if inspect_protection().is_in_force:
        return
    try:
        is_linked = any((each.local, each.remote) == (HA_REMOTE, HA_LOCAL) for each in udp_sockets(HA_PORT))
    except FileNotFoundError:
        # No /proc: a system image that is not running.
        return
    if is_linked:
        raise GossipsaError(
            f"the running charon still sends keys to {HA_LOCAL}, and the port has no guard. Its settings for "
            "gossipsa are disabled now: restart charon, then try again"
        )


def restore_charon_settings() -> Path | None:
    """Undo `disable_charon_settings`, unless a new file exists. Return the restored file, if any."""
    enabled, disabled = _files()
    if enabled.exists() or not disabled.exists():
        return None
    _rename(disabled, enabled)
    return enabled


def _refuse_pools(daemon: str) -> None:
    """Raise if charon uses pools of the `ha` plugin: without the link, new clients get no virtual IP."""
    configuration = read_charon_configuration(daemon=daemon)
    pool = next((name for name in configuration.settings if name.startswith(_POOLS)), None)
    if pool is not None and _is_loopback(configuration.settings.get(_REMOTE, "")):
        raise GossipsaError(
            f"{configuration.origins[pool]} sets {pool}, which stops working without gossipsa. Move the "
            "pool and its DNS servers back to swanctl.conf or ipsec.conf, delete that setting, then try "
            "again (docs/strongswan.md)"
        )


def _files() -> tuple[Path, Path]:
    enabled = find_file().parent / "strongswan.d" / "gossipsa.conf"
    return enabled, enabled.with_name("gossipsa.conf.disabled")


def _rename(old: Path, new: Path) -> None:
    try:
        old.replace(new)
    except OSError as error:
        raise GossipsaError(f"cannot rename {old} to {new}: {error.strerror}. Run this as root") from None


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
