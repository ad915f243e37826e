import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab import systems
from tests.lab.kernel import KernelUnavailableError, run_job
from tests.system.conftest import SYSTEMS

REPOSITORY = Path(__file__).resolve().parents[2]


@pytest.mark.lab
@pytest.mark.parametrize("system", SYSTEMS)
def test_keys_follow_from_those_of_the_kernel(tmp_path: Path, system: str) -> None:
    try:
        result = run_job(
            [sys.executable, "-m", "tests.agent.real_key_teller"],
            results=tmp_path,
            directory=REPOSITORY,
            timeout_s=60,
            system=systems.system(system),
        )
    except KernelUnavailableError as error:
        pytest.skip(str(error))
    assert result.exit_status == 0, result.console
    assert "all keys are right" in result.console


REFUSED = """
import trio
from ipaddress import ip_address
from gossipsa.agent.key_teller import KeyTeller, start_key_teller
from gossipsa.errors import KernelError
async def ask(channel):
    try:
        await KeyTeller(channel).key_of(1, ip_address("192.0.2.1"))
    except KernelError as error:
        print(error)
trio.run(ask, start_key_teller())
"""


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root to have a right that can be taken away")
def test_process_without_the_right_says_so() -> None:
    without = ["setpriv", "--bounding-set=-all", "--inh-caps=-all", sys.executable, "-c", REFUSED]
    done = subprocess.run(without, cwd=REPOSITORY, capture_output=True, check=True, text=True)
    assert "does not answer" in done.stdout
    assert "cannot drop privileges" in done.stderr
