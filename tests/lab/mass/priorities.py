"""Gives gossipsa the priority of its systemd unit, but only over the charon of its own gateway.

All hosts share the one processor of user-mode Linux. Without a cgroup for each gateway, one gateway's daemon
would also starve the other's charon, and the clients.
"""

import os
import re
import subprocess
from pathlib import Path

_UNIT = Path(__file__).parents[3] / "examples" / "gossipsa.service"
_CGROUPS = Path("/sys/fs/cgroup")


def prioritise(gateway: str, *, gossipsa: int, charon: int) -> None:
    """Takes process IDs. The cgroups of the machine's own kernel are left alone."""
    if "User Mode Linux" in Path("/proc/cpuinfo").read_text():
        if not (_CGROUPS / "cgroup.controllers").exists():
            subprocess.run(["mount", "-t", "cgroup2", "none", _CGROUPS], check=True)
        (_CGROUPS / "cgroup.subtree_control").write_text("+cpu")
        (group := _CGROUPS / f"gateway-{gateway}").mkdir(exist_ok=True)
        for process in (gossipsa, charon):
            (group / "cgroup.procs").write_text(str(process))
    niceness = int(re.search(r"^Nice=(.*)", _UNIT.read_text(), re.MULTILINE)[1])
    for thread in Path(f"/proc/{gossipsa}/task").iterdir():
        os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)
