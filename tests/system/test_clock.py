"""The lab's kernel has nftables, and a clock that skips idle time and ignores a stall of the machine."""

import signal
import sys
import time

import pytest

from tests.lab import clock, kernel, systems
from tests.system.conftest import SYSTEMS

WATCH = """
import time
from pathlib import Path
Path("started").touch()
longest, before = 0, time.monotonic()
while not Path("resumed").exists():
    time.sleep(0.01)
    longest, before = max(longest, time.monotonic() - before), time.monotonic()
print("longest", longest)
"""
LOSES_A_SIGNAL = """
#include <signal.h>
#include <unistd.h>
int raise(int number) { static int calls; return ++calls == 100 ? 0 : kill(getpid(), number); }
"""
VIRTUAL = clock.Clock(is_virtual=True, slowdown=1)
needs_virtual = pytest.mark.skipif(not clock.can_be_virtual(), reason="this machine has only the real clock")


@pytest.fixture
def where(tmp_path):
    return {"results": tmp_path, "directory": tmp_path, "needs_own_kernel": True}


@pytest.mark.lab
@needs_virtual
@pytest.mark.parametrize("kind", [VIRTUAL, clock.REAL], ids=["virtual", "real"])
def test_only_the_real_clock_sees_a_stall_of_the_machine(kind, where, tmp_path):
    with kernel.started_job([sys.executable, "-c", WATCH], clock=kind, **where) as job:
        job.wait(1000, until=(tmp_path / "started").exists)
        time.sleep(0.5)
        job.process.send_signal(signal.SIGSTOP)
        time.sleep(2)
        job.process.send_signal(signal.SIGCONT)
        time.sleep(0.5)
        (tmp_path / "resumed").touch()
        longest_s = float(job.wait(1000).partition("longest")[2].split()[0])
    assert (longest_s < 1) == kind.is_virtual


@pytest.mark.lab
@needs_virtual
def test_idle_time_is_skipped_unless_the_job_is_paused(where):
    began_s = time.monotonic()
    with kernel.started_job(["sleep", "infinity"], clock=VIRTUAL, **where) as job:
        with pytest.raises(kernel.JobTimeoutError):
            job.wait(600)
        assert time.monotonic() - began_s < 600 <= job.time_s()
        with job.paused():
            paused_s = job.time_s()
            time.sleep(1)
            assert job.time_s() < paused_s + 5


@pytest.mark.lab
@needs_virtual
def test_the_clock_survives_a_lost_timer_interrupt(where, tmp_path, monkeypatch):
    (tmp_path / "lossy.c").write_text(LOSES_A_SIGNAL)
    monkeypatch.setattr(kernel, "UML_PRELOADED", (*kernel.UML_PRELOADED, tmp_path / "lossy.c"))
    assert kernel.run_job(["sleep", "300"], timeout_s=10_000, clock=VIRTUAL, **where).exit_status == 0


@pytest.mark.lab
@needs_virtual
def test_a_kernel_that_hangs_is_told_from_a_slow_job(where, monkeypatch):
    with kernel.started_job(["sleep", "infinity"], clock=VIRTUAL, **where) as job:
        job.wait(1000, until=lambda: job.time_s() > 0)
        job.process.send_signal(signal.SIGSTOP)
        monkeypatch.setattr(kernel, "_STALL_POLLS", 3)
        with pytest.raises(kernel.JobTimeoutError, match=rf"(?s)kernel hangs.*{job.process.pid} T"):
            job.wait(10_000)


@pytest.mark.lab
@pytest.mark.parametrize("system", SYSTEMS)
def test_every_job_has_nftables(system, where):
    rules = "add table inet t; add chain inet t c { type filter hook input priority 0; }"
    done = kernel.run_job(["nft", rules], timeout_s=60, system=systems.system(system), **where)
    assert done.exit_status == 0, done.console


@pytest.mark.parametrize(
    ("is_able", "kind", "slowdown", "expected"),
    [
        (True, "", "", (True, 4)),
        (True, "", "1", (True, 1)),
        (True, "real", "", (False, 1)),
        (False, "", "", (False, 1)),
        (False, "virtual", "3", (False, 3)),
        (True, "fast", "", None),
        (True, "", "0", None),
    ],
)
def test_the_environment_chooses_a_clock_that_works(monkeypatch, is_able, kind, slowdown, expected):
    monkeypatch.setattr(clock, "can_be_virtual", lambda: is_able)
    monkeypatch.setenv(clock.CLOCK_VARIABLE, kind)
    monkeypatch.setenv(clock.SLOWDOWN_VARIABLE, slowdown)
    if expected:
        assert clock.chosen() == expected
    else:
        with pytest.raises(clock.ClockSettingError, match="set it to"):
            clock.chosen()
    clock.use_real_clock()
    assert clock.chosen() == clock.REAL
