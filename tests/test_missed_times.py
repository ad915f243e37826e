"""`tests/run` retries a missed time once, and no other failure."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.traffic.programs import PingLog, all_answered_at

ROOT = Path(__file__).parents[1]
SAMPLE = """
import os, pathlib, pytest
from tests.missed_times import expect_in_time

def late(has_ended=True):
    expect_in_time(False, "3 s", has_ended=has_ended)

def leak():
    raise AssertionError("clear text")

@pytest.mark.xdist_group("group")
@pytest.mark.parametrize("client", ["a phone@home"])
def test_sample(request, client):
    with open("tries", "a") as tries:
        is_first = not tries.tell()
        tries.write("x")
    if is_first:
        {first}
    else:
        {second}

def test_other():
    {other}
"""
PYTEST = """#!/bin/bash
# Only one phase has tests.
[[ "$*" == *loadfile* ]] || exit 0
[[ "$*" == *@* ]] || set -- "$@" -n {workers} --dist loadgroup
exec {python} -m pytest --disable-plugin-autoload -p xdist.plugin -p tests.resume -p tests.missed_times "$@"
"""


def run_suite(directory, first, *, second="pass", other="pass", workers=0):
    """Return the exit status of `tests/run`, and how often the sample test ran."""
    (directory / "tests").mkdir()
    (directory / "pytest.ini").touch()
    (directory / "test_sample.py").write_text(SAMPLE.format(first=first, second=second, other=other))
    program = directory / ".venv/bin/pytest"
    program.parent.mkdir(parents=True)
    program.write_text(PYTEST.format(python=sys.executable, workers=workers))
    program.chmod(0o755)
    program.with_name("python").write_text(f'#!/bin/sh\nexec {sys.executable} "$@"')
    program.with_name("python").chmod(0o755)
    script = shutil.copy(ROOT / "tests/run", directory / "tests")
    done = subprocess.run([script], env={"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT)}, check=False)
    return done.returncode, len((directory / "tries").read_text())


@pytest.mark.parametrize(("first", "workers"), [("late()", 1), ("late(); pytest.skip()", 0)])
def test_missed_time_is_retried_and_named(tmp_path, capfd, first, workers):
    assert run_suite(tmp_path, first, workers=workers) == (0, 2)
    assert "were retried:\ntest_sample.py::test_sample[a phone@home]\n" in capfd.readouterr().out


def test_time_that_is_missed_twice_fails(tmp_path):
    assert run_suite(tmp_path, "late()", second="late()") == (1, 2)


@pytest.mark.parametrize(
    "first",
    [
        "leak()",
        "late(); leak()",
        "late(); request.addfinalizer(leak)",
        "late(has_ended=False)",
        "raise TimeoutError",
    ],
)
def test_other_failure_is_not_retried(tmp_path, first):
    assert run_suite(tmp_path, first) == (1, 1)


@pytest.mark.parametrize(("other", "workers"), [("leak()", 0), ("os._exit(1)", 1)])
def test_missed_time_does_not_excuse_another_test(tmp_path, other, workers):
    assert run_suite(tmp_path, "late()", other=other, workers=workers) == (1, 1)


def test_outage_has_ended_only_if_every_client_has_a_recent_reply():
    sent_us = (1_000_000, 5_000_000, 9_900_000)
    resumed = PingLog(client="10.99.1.1", sent_us=sent_us, received_us=(1_000_100, None, 9_900_100))
    lost = PingLog(client="10.99.1.1", sent_us=sent_us, received_us=(1_000_100, 5_000_100, None))
    assert all_answered_at([resumed], 10 * 10**9)
    assert not all_answered_at([resumed, lost], 10 * 10**9)
