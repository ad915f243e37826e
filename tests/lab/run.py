"""Run one scenario. This is the job that the lab's kernel runs:

    python -m tests.lab.run SCENARIO --results DIRECTORY

It prints a timeline and writes DIRECTORY/SCENARIO.json and the daemons' logs to DIRECTORY/logs. It fails if
anything passed a public link in the clear, unless the scenario's findings say that it leaks on purpose.
"""

import argparse
import importlib
import inspect
import json
import pkgutil
import sys
from collections.abc import Callable
from functools import partial, update_wrapper
from pathlib import Path
from typing import Any

from tests.lab import scenarios
from tests.lab.laboratory import CLEAR_TEXT_FILE

_SHOWN_MAX = 40


def _found() -> dict[str, Callable[[Path], dict[str, Any]]]:
    """Every public function that a module of `scenarios` defines, by its name; one that can be run
    without its mend also as NAME_unmended."""
    found = {}
    for module in pkgutil.iter_modules(scenarios.__path__, f"{scenarios.__name__}."):
        for name, value in vars(importlib.import_module(module.name)).items():
            if inspect.isfunction(value) and value.__module__ == module.name and not name.startswith("_"):
                found[name] = value
                if "is_mended" in inspect.signature(value).parameters:
                    found[f"{name}_unmended"] = update_wrapper(partial(value, is_mended=False), value)
    return found


SCENARIOS = _found()


def run(name: str, results: Path) -> None:
    findings = SCENARIOS[name](results)
    findings["clear_text"] = json.loads((results / CLEAR_TEXT_FILE).read_text())
    (results / f"{name}.json").write_text(json.dumps(findings, indent=1))
    if findings["clear_text"] and not findings.get("leaks_on_purpose"):
        seen = findings["clear_text"]
        sys.exit("\n".join([f"{len(seen)} packets in the clear on public links:", *seen[:_SHOWN_MAX]]))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--results", type=Path, required=True)
    arguments = parser.parse_args()
    run(arguments.scenario, arguments.results)


if __name__ == "__main__":
    main()
