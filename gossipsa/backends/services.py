"""Starts and restarts the host's services through systemd."""

import os
import re
import subprocess
from collections.abc import Sequence
from pathlib import Path

from gossipsa.errors import GossipsaError

GOSSIPSA_UNITS = ("gossipsa.socket", "gossipsa.service")
ADDRESSES_UNIT = "gossipsa-addresses.service"
"""Adds the gateway's own service addresses at boot, even if gossipsa fails to start."""
CHARON_UNITS = ("strongswan.service", "strongswan-starter.service", "strongswan-swanctl.service")
"""The names that charon's unit has in Debian's packages and in other distributions."""
_GUARD_UNIT = "gossipsa-ha-guard.service"
"""The socket unit starts it. Enabled, it also guards the HA link while gossipsa is disabled."""
_RUNNING = Path("/run/systemd/system")
_TIMEOUT_S = 60
_REBOOT_TARGETS = ("reboot.target", "kexec.target", "soft-reboot.target")
_SUPERVISION = ("NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC")


def child_environment() -> dict[str, str]:
    """Return the environment without the variables that systemd means for the main process.

    systemctl reports its exit status to NOTIFY_SOCKET, and systemd logs a warning for each such message.
    """
    return {name: value for name, value in os.environ.items() if name not in _SUPERVISION}


def has_systemd(unit: str) -> bool:
    """Return True if the host runs systemd and the unit exists."""
    return _RUNNING.is_dir() and _systemctl("cat", unit).returncode == 0


def unit_that_runs(units: Sequence[str]) -> str | None:
    """Return the first active unit, if any."""
    return next((unit for unit in units if _systemctl("is-active", unit).returncode == 0), None)


def is_charon_restarting() -> bool:
    """Return True if systemd is restarting charon's unit, or rebooting the host."""
    return _will_start(*CHARON_UNITS, *_REBOOT_TARGETS)


def is_shutting_down() -> bool:
    """Return True if systemd is shutting the host down, or rebooting it."""
    return _systemctl("is-system-running").stdout.strip() == "stopping"


def is_gossipsa_expected() -> bool:
    """Return True if systemd runs the daemon, or is about to start it."""
    unit = GOSSIPSA_UNITS[1]
    return _will_start(unit) or unit_property(unit, "ActiveState") in ("active", "activating", "reloading")


def unit_property(unit: str, name: str) -> str:
    """Return a property of a unit as systemd has loaded it; empty if it is not set or cannot be read."""
    return _systemctl("show", "--value", f"--property={name}", unit).stdout.strip()


def _will_start(*units: str) -> bool:
    jobs = _systemctl("list-jobs", "--no-legend", "--full", *units).stdout
    return not {"start", "restart"}.isdisjoint(jobs.split())


def start_gossipsa() -> None:
    """Enable gossipsa, and start or restart it. Raises GossipsaError.

    The socket unit is not restarted: it queues charon's messages, and keeps other processes off the port.
    """
    _do("enable", *GOSSIPSA_UNITS)
    _do("start", GOSSIPSA_UNITS[0])
    _do("restart", GOSSIPSA_UNITS[1])
    if has_systemd(_GUARD_UNIT):
        _do("enable", _GUARD_UNIT)


def enable(unit: str) -> None:
    """Start a service at each boot from now on. Raises GossipsaError."""
    _do("enable", unit)


def disable(unit: str) -> None:
    """Stop a service, and no longer start it at boot. Raises GossipsaError."""
    _do("disable", "--now", unit)


def mask(unit: str) -> None:
    """Make every start of a service fail. Raises GossipsaError."""
    _do("mask", unit)


def unmask(unit: str) -> None:
    """Allow a service to start again. Raises GossipsaError."""
    _do("unmask", unit)


def restart(unit: str) -> None:
    """Restart a service. Raises GossipsaError."""
    _do("restart", unit)


def stop(unit: str) -> None:
    """Stop a service until the next boot. Raises GossipsaError."""
    _do("stop", unit)


def reload(unit: str) -> None:
    """Make a service read its configuration again. Raises GossipsaError."""
    _do("reload", unit)


def reload_units() -> None:
    """Make systemd read the units' files again. No service restarts. Raises GossipsaError."""
    _do("daemon-reload")


def systemd_release() -> tuple[int, int] | None:
    """Return the installed release, such as (257, 9); None if systemctl cannot be run."""
    found = re.match(r"systemd (\d+)(?: \(v?\d+\.(\d+))?", _systemctl("--version").stdout)
    return (int(found[1]), int(found[2] or 0)) if found else None


def forget_failures(unit: str) -> None:
    """Allow a service to start again after it has failed too often."""
    _systemctl("reset-failed", unit)


def charon_unit() -> str | None:
    """Return the unit that runs charon, or else the only one that is installed."""
    if running := unit_that_runs(CHARON_UNITS):
        return running
    installed = {unit_property(unit, "Id") for unit in CHARON_UNITS if has_systemd(unit)}
    return installed.pop() if len(installed) == 1 else None


def _do(*arguments: str) -> None:
    done = _systemctl(*arguments)
    if done.returncode != 0:
        raise GossipsaError(f"systemctl {' '.join(arguments)}: {done.stderr.strip()}")


def _systemctl(*arguments: str) -> subprocess.CompletedProcess[str]:
    try:
        return subprocess.run(
            ["systemctl", *arguments],
            capture_output=True,
            text=True,
            check=False,
            timeout=_TIMEOUT_S,
            start_new_session=True,
            env=child_environment(),
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return subprocess.CompletedProcess(arguments, returncode=1, stdout="", stderr=str(error))
