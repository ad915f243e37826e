"""Detects an FRR version that cannot announce service addresses, for `doctor` and `init`.

Routers prefer the gateway that took an address last because its route has the lowest metric. FRR 10 prefers
its own "local" route to the address, which has no metric, and keeps the connected route after the address
is removed.
"""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from gossipsa.config_files.input_files import is_symlink
from gossipsa.daemon.config import Configuration
from gossipsa.daemon.doctor.processes import is_running
from gossipsa.findings import Check, Outcome, not_checked, problem, warning

ZEBRA_PATHS = (
    Path("/usr/lib/frr/zebra"),
    Path("/usr/libexec/frr/zebra"),
    Path("/usr/local/lib/frr/zebra"),
    Path("/usr/local/sbin/zebra"),
)
"""Only these are run. The executable of a process is not: any local user can name a process `zebra`."""
UNIT_LINK = Path("/etc/systemd/system/multi-user.target.wants/frr.service")
_FIRST_UNUSABLE = 10
_TIMEOUT_S = 5.0
_VERSION = re.compile(r"zebra version ((\d{1,4})(?:\.\d{1,4})*)")
_REMEDY = "announce service addresses with BIRD or FRR 8 (docs/service-addresses.md)"


def check_frr(configuration: Configuration) -> Iterator[Outcome]:
    """Report FRR 10 or later, running or enabled, on a gateway with `[addresses] by = "route"`."""
    if configuration.address_backend.by != "route" or not configuration.gateway.addresses.has_any:
        return
    if not is_running("zebra") and not is_symlink(UNIT_LINK):
        return
    version = _installed_version()
    if version is None:
        yield not_checked(
            Check.ADDRESSES,
            reason="cannot determine the version of FRR on this host: service addresses with "
            '`by = "route"` do not work with FRR 10',
            remedy=f"run `vtysh -c 'show version'`, and if it shows 10 or later, {_REMEDY}",
        )
    elif int(version[2]) >= _FIRST_UNUSABLE:
        # Where BIRD runs too, FRR may have nothing to do with the service addresses.
        yield (warning if is_running("bird") else problem)(
            Check.ADDRESSES,
            f'this host uses FRR {version[1]}, and service addresses with `by = "route"` do not work with '
            "FRR 10 or later: FRR loses the metric that tells routers which gateway has the address, and "
            "can keep announcing an address that has moved away. Client routes are not affected",
            _REMEDY,
        )


def _installed_version() -> re.Match[str] | None:
    for program in ZEBRA_PATHS:
        try:
            done = subprocess.run(
                [program, "--version"],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                errors="replace",
                timeout=_TIMEOUT_S,
                check=False,
            )
        except OSError, subprocess.SubprocessError:
            continue
        if version := _VERSION.match(done.stdout):
            return version
    return None
