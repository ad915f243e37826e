"""What `tests/run` prints, and that its tests in virtual time do not stay at the lowest priority."""

import os
import pty
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[1]
SAMPLE = """
import os, pathlib, time, pytest

def test_parallel():
    while not pathlib.Path("starving").exists():
        time.sleep(0.05)

@pytest.mark.alone
def test_serial():
    pytest.skip("a reason")

@pytest.mark.virtual_time
def test_virtual():
    {virtual}

@pytest.mark.virtual_time
def test_starved():
    pathlib.Path("starving").touch()
    while os.nice(0) == 19:
        time.sleep(0.05)
"""
PLUGINS = "--disable-plugin-autoload -p xdist.plugin -p tests.resume -p tests.missed_times"

pytestmark = pytest.mark.skipif(os.nice(0) == 19, reason="this process has the lowest priority")


def start(directory, virtual, stdout):
    (directory / "tests").mkdir()
    (directory / "pytest.ini").write_text("[pytest]\naddopts = -ra\nmarkers =\n alone\n virtual_time")
    (directory / "test_sample.py").write_text(SAMPLE.format(virtual=virtual))
    (programs := directory / ".venv/bin").mkdir(parents=True)
    for name, arguments in (("python", '"$@"'), ("pytest", f'-m pytest {PLUGINS} "$@" -n 0')):
        (programs / name).write_text(f"#!/bin/sh\nexec {sys.executable} {arguments}")
        (programs / name).chmod(0o755)
    script = shutil.copy(ROOT / "tests/run", directory / "tests")
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}
    return subprocess.Popen([script], env=environment, stdout=stdout, stderr=subprocess.STDOUT, text=True)


def test_a_passing_run_shows_progress_and_ends_with_one_line(tmp_path):
    ours, theirs = pty.openpty()
    with start(tmp_path, "time.sleep(3)", theirs) as run, open(ours, newline="") as terminal:
        os.close(theirs)
        shown = terminal.readline() + terminal.readline()
        while not shown.endswith("out/test\r\n"):
            shown += terminal.readline()
    assert run.returncode == 0
    assert re.search(r"virtual-time [01]/2", shown)
    _, last = (line.rpartition("\x1b[K")[2] for line in shown.strip().split("\r\n"))
    assert re.fullmatch(r"PASSED in \d+:\d\d: 3 passed, 0 failed, 1 skipped. Logs: out/test", last)
    assert "a reason" in (tmp_path / "out/test/serial.log").read_text()


def test_a_failure_at_the_lowest_priority_is_final(tmp_path):
    run = start(tmp_path, "assert os.nice(0) < 19, 'a lost session'", subprocess.PIPE)
    shown = run.communicate()[0]
    assert run.returncode == 1
    assert "a lost session" in shown
    assert shown.splitlines()[-1].startswith("FAILED in ")
    assert "2 passed, 1 failed" in shown.splitlines()[-1]
