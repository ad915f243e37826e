"""The lab notices a kernel warning."""

import sys
from pathlib import Path

import pytest

from tests.lab import kernel, systems
from tests.lab.scenario_job import REPOSITORY

DUMP_WITH_A_BODY = """
import socket, struct
xfrm = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_XFRM)
xfrm.send(struct.pack("=IHHII24x", 40, 0x12, 0x301, 1, 0))
"""


@pytest.mark.lab
@pytest.mark.long
@pytest.mark.parametrize("system", systems.chosen())
def test_a_job_fails_if_the_kernel_warns_about_it(system: str, tmp_path: Path) -> None:
    done = kernel.run_job(
        [sys.executable, "-c", DUMP_WITH_A_BODY],
        results=tmp_path,
        directory=REPOSITORY,
        timeout_s=60,
        system=systems.system(system),
        needs_own_kernel=True,
    )
    assert done.exit_status == 1, done.console
    assert "kernel warning:" in done.console
