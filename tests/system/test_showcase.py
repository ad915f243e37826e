"""The showcase tells its story, and its measurement tells a kept session from a lost one."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab import kernel
from tests.lab.clock import CLOCK_VARIABLE
from tests.lab.scenario_job import REPOSITORY
from tests.showcase.preparation import SYSTEM
from tests.system.conftest import LAB_ENVIRONMENT_NAME

pytestmark = [pytest.mark.lab, pytest.mark.long]


def test_only_the_pair_with_gossipsa_keeps_its_sessions(tmp_path: Path) -> None:
    if (reason := kernel.why_unavailable(SYSTEM)) and os.environ.get(LAB_ENVIRONMENT_NAME) != "required":
        pytest.skip(f"the lab cannot run on {SYSTEM.name}: {reason}")
    results = Path(os.environ.get("GOSSIPSA_LAB_RESULTS", tmp_path)).resolve() / "showcase"
    done = subprocess.run(
        [sys.executable, "-m", "tests.showcase", results],
        cwd=REPOSITORY,
        env={CLOCK_VARIABLE: "virtual", **os.environ},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    for fault in ("Power cut", "Reboot"):
        assert done.stdout.count(f"{fault}: all clients are downloading") == 2
        assert re.search(rf"{fault} +gossipsa +[\d.]+ s +3 of 3 +3 of 3", done.stdout)
        assert re.search(rf"{fault} +keepalived alone +[\d.]+ s +0 of 3", done.stdout)
    assert (results / "showcase.png").read_bytes().startswith(b"\x89PNG")
