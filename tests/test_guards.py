"""CI runs tests for every rule that must always hold, and the test of every planted bug."""

import os
import re
import subprocess
import sys
from pathlib import Path

from tests.guards import ALL, GUARDS, id_starts

ROOT = Path(__file__).parents[1]


def test_every_rule_has_guards():
    section = (
        (ROOT / "CONTRIBUTING.md").read_text().split("\n## What must always hold\n")[1].split("\n## ")[0]
    )
    rules = re.findall(r"(?m)^- (?:\*\*(.+?)\.\*\*)?", section)
    assert rules == [rule for rule, guards in GUARDS.items() if guards]


def test_ci_runs_every_guard():
    files = {guard.partition("::")[0] for guard in ALL}
    left_out = re.search(r"ci\) .*left_out='(.+)'", (ROOT / "tests/run").read_text())[1]
    options = ("--collect-only", "-q", "-p", "no:cacheprovider", "-m", f"not ({left_out} or skip or xfail)")
    listed = subprocess.run(
        [sys.executable, "-m", "pytest", *options, *(each for each in files if (ROOT / each).exists())],
        cwd=ROOT,
        env=os.environ | {"PYTEST_ADDOPTS": ""},
        capture_output=True,
        text=True,
        check=False,
    )
    assert listed.returncode == 0, listed.stdout[-4000:]
    tests = [f"{line} " for line in listed.stdout.splitlines()]
    gone = [guard for guard in ALL if not any(test.startswith(id_starts(guard)) for test in tests)]
    assert not gone, "CI does not run these; restore them, or name their successors:\n" + "\n".join(gone)
