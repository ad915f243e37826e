"""Run one scenario. This is the job that the lab's kernel runs:

    python -m tests.lab.run SCENARIO --results DIRECTORY

It prints a timeline and writes DIRECTORY/SCENARIO.json and the daemons' logs to DIRECTORY/logs. It fails if
anything passed a public link in the clear, unless the scenario's findings say that it leaks on purpose.
It also fails if a daemon or client agent of the current code logged a traceback or an internal error.
"""

import argparse
import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.lab import scenarios
from tests.lab.laboratory import CLEAR_TEXT_FILE
from tests.lab.tracebacks import checked_logs, tracebacks

_SHOWN_MAX = 40


def _found() -> dict[str, Callable[[Path], dict[str, Any]]]:
    """Every public function that a module of `scenarios` defines, by its name."""
    found = {}
    for module in pkgutil.iter_modules(scenarios.__path__, f"{scenarios.__name__}."):
        for name, value in vars(importlib.import_module(module.name)).items():
            if inspect.isfunction(value) and value.__module__ == module.name and not name.startswith("_"):
                found[name] = value
    return found


SCENARIOS = _found()


def run(name: str, results: Path) -> None:
    # The directory may have the logs of an earlier run, and some programs append to theirs.
    for log in checked_logs(results):
        log.unlink()
    try:
        findings = SCENARIOS[name](results)
    except Exception as error:
        for report in tracebacks(results):
            error.add_note(report)
        raise
    findings["clear_text"] = json.loads((results / CLEAR_TEXT_FILE).read_text())
    (results / f"{name}.json").write_text(json.dumps(findings, indent=1))
    failures = tracebacks(results)
    if findings["clear_text"] and not findings.get("leaks_on_purpose"):
        seen = findings["clear_text"]
        failures += [f"{len(seen)} packets in the clear on public links:", *seen[:_SHOWN_MAX]]
    if failures:
        sys.exit("\n".join(failures))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--results", type=Path, required=True)
    arguments = parser.parse_args()
    run(arguments.scenario, arguments.results)


if __name__ == "__main__":
    main()
