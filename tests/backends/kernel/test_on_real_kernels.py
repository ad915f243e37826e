"""Runs the tests of this directory on kernels that may be worked on.

Once in a network namespace of this host, for policies, routes and raw sockets, which every kernel has; once
in the lab, whose kernel has ESP.
"""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.backends.kernel.rigs import UNDER_TEST, WITH_ESP, WITHOUT_ESP
from tests.lab import systems
from tests.lab.kernel import KernelUnavailableError, prepare, run_job
from tests.system.conftest import SYSTEMS

REPOSITORY = Path(__file__).resolve().parents[3]
_HERE = Path(__file__).parent
TESTS = sorted(
    (_HERE / "test_contract.py", _HERE / "test_decoys.py", *_HERE.rglob("test_real_*.py")),
    # This one comes last, because it loads a module that stays.
    key=lambda file: (file.name == "test_real_segmentation.py", file),
)
PYTEST = [
    *(sys.executable, "-m", "pytest", "-q", "--durations=5", "-k", "not memory"),
    *("--disable-plugin-autoload", "-p", "trio", "-p", "no:cacheprovider", *map(str, TESTS)),
]

pytestmark = pytest.mark.skipif(UNDER_TEST in os.environ, reason="runs there already")


def passed(console: str) -> int:
    """Read how many tests passed from pytest's last line."""
    found = re.search(r"(\d+) passed", console)
    return int(found[1]) if found else 0


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
def test_policies_routes_and_raw_sockets_of_this_host() -> None:
    environment = {**os.environ, UNDER_TEST: WITHOUT_ESP}
    done = subprocess.run(
        ["unshare", "--net", *PYTEST],
        check=False,
        cwd=REPOSITORY,
        env=environment,
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert passed(done.stdout) > 15


def _compile(system: systems.System) -> None:
    """Let pytest compile the tests at native speed. The job could not keep the result."""
    prepare(system)
    collect = ["env", "--unset=PYTHONDONTWRITEBYTECODE", f"--chdir={REPOSITORY}", system.python, *PYTEST[1:]]
    subprocess.run(system.command([*collect, "--collect-only", "-q"], shared=[REPOSITORY]), check=True)


@pytest.mark.lab
@pytest.mark.parametrize("system", SYSTEMS)
def test_kernel_with_esp(tmp_path: Path, system: str) -> None:
    try:
        _compile(systems.system(system))
        result = run_job(
            PYTEST,
            results=tmp_path,
            directory=REPOSITORY,
            timeout_s=900,
            environment={UNDER_TEST: WITH_ESP},
            system=systems.system(system),
            has_interfaces=True,
        )
    except KernelUnavailableError as error:
        pytest.skip(str(error))
    print(result.console)
    assert result.exit_status == 0
    assert passed(result.console) > 50
