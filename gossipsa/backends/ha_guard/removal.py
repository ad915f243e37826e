"""Stops charon from sending keys once gossipsa is uninstalled, and undoes that when it is installed again.

The attached guard covers the running charon until the next reboot. After that nothing guards the port, so
charon's settings must no longer point to it.
"""

import os
import re
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

from gossipsa.backends.ha_guard.protection import inspect_protection
from gossipsa.backends.ha_guard.sockets import udp_sockets
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.backends.strongswan.files.configuration_file import find_file
from gossipsa.backends.strongswan.settings import HA_LOCAL, HA_PORT, HA_REMOTE
from gossipsa.config_files.input_files import path_exists
from gossipsa.errors import GossipsaError
from gossipsa.key_files import replace_file

_REMOTE = "charon.plugins.ha.remote"
_POOLS = "charon.plugins.ha.pools."
_DISABLED = "_disabled_by_gossipsa"
"""Appended to the name of a setting. A comment could swallow a brace on the same line."""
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
    was_enabled = path_exists(enabled)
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


def force_charon_settings_off() -> Iterator[str]:
    """Disable the link in whichever files set it, and yield what the operator has to know.

    Raises:
        GossipsaError: a file cannot be changed.
    """
    pools = {name: each for daemon in _DAEMONS for name, each in _linked_pools(daemon).items()}
    enabled, disabled = _files()
    if path_exists(enabled):
        _rename(enabled, disabled)
        yield (
            f"{enabled} is now {disabled.name}. After a reboot, this host has no service addresses. To get "
            "back the VPN from before `gossipsa setup`, reinstall gossipsa and run `gossipsa setup --undo`"
        )
    for daemon in _DAEMONS:
        # One setting can hide another.
        while _is_loopback((files := read_charon_configuration(daemon=daemon)).settings.get(_REMOTE, "")):
            _rename_setting(files.origins[_REMOTE], "remote", f"remote{_DISABLED}", files.settings[_REMOTE])
            yield f"{files.origins[_REMOTE]}: disabled {_REMOTE}, where local users could receive keys"
    for name, addresses in pools.items():
        yield (
            f"pool {name.removeprefix(_POOLS)} ({addresses}) stops working when charon restarts. Until you "
            "define it in swanctl.conf or ipsec.conf again, clients then get no virtual IP"
        )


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
            "gossipsa are disabled now: restart charon"
        )


def restore_charon_settings() -> Path | None:
    """Enable the link again, but keep a newer file of `init`. Return the last restored file, if any."""
    restored = None
    name = _REMOTE + _DISABLED
    for daemon in _DAEMONS:
        while name in (files := read_charon_configuration(daemon=daemon)).settings:
            restored = files.origins[name]
            _rename_setting(restored, f"remote{_DISABLED}", "remote", files.settings[name])
    enabled, disabled = _files()
    if path_exists(enabled) or not path_exists(disabled):
        return restored
    _rename(disabled, enabled)
    return enabled


def _linked_pools(daemon: str) -> dict[str, str]:
    """The settings of the `ha` plugin's pools, if that plugin is loaded for the link."""
    settings = read_charon_configuration(daemon=daemon).settings
    is_linked = _is_loopback(settings.get(_REMOTE, ""))
    return {name: each for name, each in settings.items() if is_linked and name.startswith(_POOLS)}


def _refuse_pools(daemon: str) -> None:
    """Raise if charon uses pools of the `ha` plugin: without the link, new clients get no virtual IP."""
    if pool := next(iter(_linked_pools(daemon)), None):
        raise GossipsaError(
            f"{read_charon_configuration(daemon=daemon).origins[pool]} sets {pool}, which stops working "
            "without gossipsa. Run `gossipsa setup --undo`, or define the pool and its DNS servers in "
            "swanctl.conf or ipsec.conf and delete that setting. Then try again"
        )


def _files() -> tuple[Path, Path]:
    enabled = find_file().parent / "strongswan.d" / "gossipsa.conf"
    return enabled, enabled.with_name("gossipsa.conf.disabled")


def _rename(old: Path, new: Path) -> None:
    try:
        old.replace(new)
    except OSError as error:
        raise GossipsaError(f"cannot rename {old} to {new}: {error.strerror}. Run this as root") from None


def _rename_setting(file: Path, old: str, new: str, value: str) -> None:
    pattern = rf'(?<![\w-]){old}(?=\s*=\s*"?{re.escape(value)})'
    try:
        status = file.stat()
        text, count = re.subn(pattern.encode(), new.encode(), file.read_bytes())
        if not count:
            raise GossipsaError(f"cannot find `{old} = {value}` in {file}. Rename the setting to {new}")
        replace_file(file.resolve(), text, mode=0o600)
        os.chown(file, status.st_uid, status.st_gid)
        file.chmod(status.st_mode)
    except OSError as error:
        raise GossipsaError(f"cannot edit {file}: {error.strerror}. Rename {old} to {new} there") from None


def _is_loopback(host: str) -> bool:
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
