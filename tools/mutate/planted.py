"""Plants one listed bug without changing a file, and runs its test. Exits with 0 if the test fails."""

import argparse
import sys
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType
from unittest.mock import patch

import pytest

from tools.mutate.planted_bugs import PLANTED_BUGS


class _Verdict:
    text = "its test could not run"

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.skipped:
            self.text = "its test was skipped"
        elif report.when == "call":
            self.text = "caught" if report.failed else "SURVIVED"


def main() -> int:
    parser = argparse.ArgumentParser("python -m tools.mutate.planted", description=__doc__)
    parser.add_argument("name", choices=PLANTED_BUGS, metavar="NAME", help=", ".join(PLANTED_BUGS))
    name = parser.parse_args().name
    bug, get_original = PLANTED_BUGS[name], SourceFileLoader.get_code
    try:
        planted = compile(bug.source(), bug.path, "exec", dont_inherit=True)
    except ValueError as error:
        parser.exit(2, f"{error}\n")

    def get_code(loader: SourceFileLoader, module: str) -> CodeType | None:
        return planted if Path(loader.path).resolve() == bug.path.resolve() else get_original(loader, module)

    verdict = _Verdict()
    with patch.object(SourceFileLoader, "get_code", get_code):
        pytest.main(["-qx", "--tb=line", "-p", "no:cacheprovider", bug.test], plugins=[verdict])
    print(f"{name}: {verdict.text}")
    return int(verdict.text != "caught")


if __name__ == "__main__":
    sys.exit(main())
