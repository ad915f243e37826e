"""The adapter's tests, beside the charons of the lab's other systems: each has HA messages of its own."""

import shlex
import subprocess
from pathlib import Path

import pytest

from tests.lab import systems

pytestmark = pytest.mark.lab

_REPOSITORY = Path(__file__).resolve().parents[2]
_TESTS = (
    "tests/backends/strongswan/test_real_charon.py",
    "tests/backends/strongswan/exporting/test_deletions.py",
    "tests/backends/strongswan/pools/test_address_pools.py",
    "tests/backends/strongswan/importing/test_logins.py",
)
_TIMEOUT_S = 300


@pytest.mark.parametrize(
    "name", [name for name in systems.chosen(on_both=True) if systems.system(name).root is not None]
)
def test_the_adapter_works_beside_this_charon(name: str) -> None:
    system = systems.system(name)
    assert system.root is not None
    system.root.make()
    pytest_there = [system.python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-rs", *_TESTS]
    script = f'cd {shlex.quote(str(_REPOSITORY))} && exec "$@"'
    command = system.command(["sh", "-c", script, "sh", *pytest_there], shared=[_REPOSITORY])
    # The tests mount something themselves, which takes a root directory that is a mount.
    root = shlex.quote(str(system.root.path))
    mounted = ["unshare", "--mount", "sh", "-c", f'mount --rbind {root} {root} && exec "$@"', "sh", *command]
    done = subprocess.run(mounted, capture_output=True, text=True, check=False, timeout=_TIMEOUT_S)
    assert done.returncode == 0, done.stdout[-4000:] + done.stderr[-1000:]
    assert "skipped" not in done.stdout, done.stdout
