"""Plays histories one after the other for a person at a terminal, and sums up their results."""

import signal
import sys
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

from tests.lab.acceptance.chaos.history import History
from tests.lab.acceptance.chaos.job import NotPlayedError, run_and_summarise
from tests.lab.acceptance.chaos.judge import exceptions, violations
from tests.lab.acceptance.chaos.record import HISTORY_FILE, SHORT_FILE
from tests.lab.kernel import JobTimeoutError, KernelUnavailableError
from tests.lab.systems import System
from tests.releases.earlier_release import NoHistoryError


def play_all(histories: Mapping[str, History], system: System, results: Path) -> int:
    """Return the exit status. Each history gets a directory of its name in `results`."""
    # As an exception, the signal also ends the kernel.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by SIGTERM"))
    records = {}
    for name, history in histories.items():
        try:
            records[name] = run_and_summarise(
                name,
                history,
                system=system,
                results=results / name,
                show=lambda text: print(text, end="", flush=True),
            )
        except (KernelUnavailableError, NoHistoryError) as error:
            sys.exit(f"the lab cannot run on {system.name}: {error}")
        except (JobTimeoutError, NotPlayedError) as error:
            print(f"FAIL {name}: {error}")
    failed = [name for name in histories if name not in records or violations(records[name])]
    print(
        f"{len(histories) - len(failed)} of {len(histories)} histories passed; timelines and logs: {results}"
    )
    for limit, count in sum(map(exceptions, records.values()), Counter()).items():
        print(f"{count} clients met a known limit: {limit}")
    for name in failed:
        print(f"failed or not run; to replay it: make chaos HISTORY={results / name / HISTORY_FILE}")
        if name in records:
            print(f"  or only its first violation: make chaos HISTORY={results / name / SHORT_FILE}")
    return 1 if failed else 0
