"""`make test` leaves out tests by their recorded duration, whatever their names."""

import os
import subprocess
import sys
from pathlib import Path

from tests import durations

SAMPLE = "import time\ndef test_waits(): time.sleep(1.5)\ndef test_slow_schedule(): pass\n"


def test_list_follows_the_measured_times_and_forgets_renamed_tests(tmp_path):
    (tmp_path / "tests").mkdir()
    (tmp_path / "test_a.py").write_text(SAMPLE)
    (tmp_path / durations.FILE).write_text("9 test_a.py::test_renamed\n9 test_a.py::test_slow_schedule\n")

    def run(*options):
        command = [sys.executable, "-P", "-m", "pytest", "--disable-plugin-autoload", "-p", "tests.durations"]
        environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
        return subprocess.check_output([*command, *options], cwd=tmp_path, env=environment, text=True)

    run("--store-durations")
    assert list(durations.read(tmp_path / durations.FILE)) == ["test_a.py::test_waits"]
    assert "1 passed, 1 deselected" in run("-m", "not slow")
