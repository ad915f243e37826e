"""A process that keeps keys locks its memory and leaves no core dump, or says why it cannot."""

import subprocess
import sys

import msgspec
import pytest

_HARDEN = """
import os, resource, sys
from gossipsa.daemon.process.hardening import harden_process
import msgspec
{before}
refused = harden_process()
later = bytearray(32 << 20)
(locked,) = [line.split()[1] for line in open("/proc/self/status") if line.startswith("VmLck")]
core = resource.getrlimit(resource.RLIMIT_CORE)
print(msgspec.json.encode([refused, int(locked), core]).decode())
"""
_GIVE_UP_RIGHTS = """
resource.setrlimit(resource.RLIMIT_MEMLOCK, (65536, 65536))
if os.geteuid() == 0:
    os.setresuid(65534, 65534, 65534)
"""
_CAP_IPC_LOCK = 1 << 14


def harden(before: str = "") -> tuple[list[str], int, tuple[int, int]]:
    """What was refused, the locked kilobytes after an allocation of 32 MiB, and the limit of core dumps."""
    script = _HARDEN.format(before=before)
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    return msgspec.json.decode(done.stdout, type=tuple[list[str], int, tuple[int, int]])


def may_lock_memory() -> bool:
    with open("/proc/self/status") as status:
        (capabilities,) = [line.split()[1] for line in status if line.startswith("CapEff")]
    return bool(int(capabilities, 16) & _CAP_IPC_LOCK)


@pytest.mark.skipif(not may_lock_memory(), reason="needs CAP_IPC_LOCK")
def test_all_memory_is_locked_also_what_comes_later() -> None:
    refused, locked_kb, core = harden()
    assert refused == []
    assert locked_kb > 32 << 10
    assert core == (0, 0)


def test_process_without_the_right_goes_on_and_says_what_to_set() -> None:
    (refused,), locked_kb, core = harden(_GIVE_UP_RIGHTS)
    assert "LimitMEMLOCK=infinity" in refused
    assert locked_kb == 0
    assert core == (0, 0)
