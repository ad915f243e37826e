"""Override each condition of some source files in turn, and list the mutants that no test catches.

unreached: in no test would the mutant change a value. This is a gap in condition coverage.
survived:  every test that reaches the mutant passes.
undecided: the tests that fit into --seconds pass, and others reach the mutant too.
"""

import argparse
import os
import sys
from collections import Counter
from pathlib import Path

import pytest

from tools.mutate.conditions import Mutants
from tools.mutate.trials import Trials


def main() -> int:
    parser = argparse.ArgumentParser(
        "python -m tools.mutate", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("sources", nargs="+", type=Path, help="the files to mutate")
    parser.add_argument("--seconds", type=float, default=5, help="test time for each mutant (default: 5)")
    parser.add_argument(
        "--record",
        type=Path,
        default=os.devnull,
        help="add caught mutants to this file, and skip those in it",
    )
    parser.add_argument(
        "--tests",
        nargs=argparse.REMAINDER,
        required=True,
        help="pytest's arguments; use tests in virtual time",
    )
    arguments = parser.parse_args()
    mutants = Mutants(arguments.sources)
    mutants.install()
    trials = Trials(mutants, seconds=arguments.seconds, record=arguments.record)
    status = pytest.main(["-qq", *arguments.tests], plugins=[trials])
    print(
        ", ".join(f"{count} {verdict}" for verdict, count in Counter(trials.verdicts.values()).most_common())
    )
    return status


if __name__ == "__main__":
    sys.exit(main())
