"""Divides the one processor of user-mode Linux among the daemons.

With **own cores**, the lab's clock is slowed by the number of cores, and each gossipsa and each charon is
capped at that share of the processor. One second of the lab then gives each of them one second of CPU time,
and the clients get the rest. A burst of up to 0.1 s runs too fast.

Otherwise all share the processor. Each gateway then has a cgroup, in which gossipsa has the priority of its
systemd unit. Without it, one gateway's daemon would also starve the other's charon, and the clients.
"""

import os
import re
import subprocess
import time
from collections import deque
from pathlib import Path

CORES_VARIABLE = "GOSSIPSA_LAB_CORES"
_UNIT = Path(__file__).parents[3] / "examples" / "gossipsa.service"
_CGROUPS = Path("/sys/fs/cgroup")
_TICK_US = 10_000
_WATCHED_S = 5
_unscaled_thread_time = time.thread_time


def cores_for(gateways: int) -> int:
    """Two for each gateway, and two for the clients and the kernel."""
    return 2 * gateways + 2


class Processors:
    """Attributes:
    cores: 1 if all share the processor.
    busiest: the most cores that any process has used on average in `_WATCHED_S` calls of `watch`.
    """

    def __init__(self) -> None:
        self.cores = int(os.environ.get(CORES_VARIABLE, "1"))
        self.busiest = 0.0
        self._readings: deque[tuple[float, dict[str, float]]] = deque(maxlen=_WATCHED_S + 1)
        # The daemons are forks of this process, and pace some chores by their CPU time.
        time.thread_time = lambda: self.cores * _unscaled_thread_time()

    def assign(self, gateway: str, **processes: int) -> None:
        """Takes the process IDs `charon` and `gossipsa`. The machine's own cgroups are left alone."""
        self._readings.clear()
        is_own_kernel = "User Mode Linux" in Path("/proc/cpuinfo").read_text()
        assert is_own_kernel or self.cores == 1, "own cores need user-mode Linux"
        for name, process in processes.items() if is_own_kernel else ():
            group = self._core(f"{name}-{gateway}") if self.cores > 1 else _cgroup(f"gateway-{gateway}")
            (group / "cgroup.procs").write_text(str(process))
        if "gossipsa" in processes:
            niceness = int(re.search(r"^Nice=(.*)", _UNIT.read_text(), re.MULTILINE)[1])
            for thread in Path(f"/proc/{processes['gossipsa']}/task").iterdir():
                os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)

    def watch(self, cpu_s: dict[str, float]) -> None:
        """Take each daemon's CPU time. Call once a second."""
        readings = [*self._readings, now := (time.time(), cpu_s)]
        self._readings.append(now)
        if len(readings) > _WATCHED_S:
            began_s, before = readings[0]
            used_s = max((cpu_s[name] - before[name] for name in cpu_s.keys() & before.keys()), default=0)
            self.busiest = max(self.busiest, used_s / (now[0] - began_s))

    def _core(self, name: str) -> Path:
        group = _cgroup(name)
        (group / "cpu.max").write_text(f"{_TICK_US} {_TICK_US * self.cores}")
        # Busy clients must not get any of this share.
        (group / "cpu.weight").write_text("10000")
        # The kernel charges whole ticks. Without a reserve, each would pause even an idle daemon.
        (group / "cpu.max.burst").write_text(str(_TICK_US))
        Path("/proc/sys/kernel/sched_cfs_bandwidth_slice_us").write_text("1000")
        return group


def _cgroup(name: str) -> Path:
    if not (_CGROUPS / "cgroup.controllers").exists():
        subprocess.run(["mount", "-t", "cgroup2", "none", _CGROUPS], check=True)
    (_CGROUPS / "cgroup.subtree_control").write_text("+cpu")
    (group := _CGROUPS / name).mkdir(exist_ok=True)
    return group
