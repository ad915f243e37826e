"""Checks that charon's memory, which holds the clients' keys, reaches neither swap nor a core dump."""

import re
from collections.abc import Iterator
from pathlib import Path

from gossipsa.backends import services
from gossipsa.daemon.doctor.drop_ins import DropIn
from gossipsa.findings import Check, NotChecked, not_checked

_PROC = Path("/proc")
_CONTROL_GROUPS = Path("/sys/fs/cgroup")
_NO_CORE = ("0", "1")


def check_key_memory() -> Iterator[DropIn | NotChecked]:
    """Finds nothing on a host without gossipsa's unit, such as a container."""
    if not services.has_systemd(services.GOSSIPSA_UNITS[1]) or (unit := services.charon_unit()) is None:
        return
    needed = {}
    if services.unit_property(unit, "MemorySwapMax") != "0":
        needed["MemorySwapMax=0"] = "swap"
    if services.unit_property(unit, "LimitCORE") not in _NO_CORE:
        # The kernel pipes a core dump to a handler despite a limit of 0, but not with a limit of 1.
        needed["LimitCORE=1"] = "a core dump"
    if needed:
        cause = f"charon can write the clients' keys to disk, in {' or '.join(needed.values())}"
        yield DropIn(f"system/{unit}", ("[Service]", *needed), Check.CHARON, cause)
    elif (process := services.unit_property(unit, "MainPID")) != "0" and not _has_limits(unit, process):
        yield not_checked(
            Check.CHARON,
            reason="the running charon does not have its unit's limits for swap and core dumps",
            remedy="they take effect when charon next starts. The limit for swap needs cgroup v2",
        )


def _has_limits(unit: str, process: str) -> bool:
    group = _CONTROL_GROUPS / services.unit_property(unit, "ControlGroup").lstrip("/")
    has_swap = len(_text(_PROC / "swaps").splitlines()) > 1
    # The hard limit, as in the unit's property. The soft one is 0 by default.
    core = re.search(r"Max core file size +\S+ +(\S+)", _text(_PROC / process / "limits"))
    return bool(core and core[1] in _NO_CORE) and (not has_swap or _text(group / "memory.swap.max") == "0\n")


def _text(file: Path) -> str:
    try:
        return file.read_text()
    except OSError:
        return ""
