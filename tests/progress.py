"""Shows how far `tests/run` is, from the records that `tests/resume.py` writes.

python -m tests.progress watch RECORD...              until it is terminated
python -m tests.progress end STATUS SECONDS RECORD... the run's last line
"""

import signal
import sys
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path

from tests.resume import read, unfinished

_TERMINAL_S, _LOG_S = 1, 20
_ENDING = (signal.SIGINT, signal.SIGTERM)
_CLEAR_LINE = "\r\x1b[K"


def _clock(seconds: float) -> str:
    return "{}:{:02}".format(*divmod(int(seconds), 60))


def state_of(record: Path) -> str:
    done = len(read(record))
    try:
        planned = unfinished(record).read_text().strip()
    except FileNotFoundError:
        return f"{record.stem} done"
    return f"{record.stem} {done}/{planned}" if planned.isdecimal() else f"{record.stem} {planned}"


def watch(records: Sequence[Path]) -> None:
    """Name each failure at once. A terminal gets one line that changes, and a log a new line now and then."""
    clear = _CLEAR_LINE if sys.stdout.isatty() else ""
    began_s, named = time.monotonic(), {(test, it) for each in records for test, it in read(each).items()}
    shown_s = began_s
    signal.pthread_sigmask(signal.SIG_BLOCK, _ENDING)
    while signal.sigtimedwait(_ENDING, _TERMINAL_S) is None:
        for test, result in (it for each in records for it in read(each).items()):
            if result.outcome == "failed" and (test, result) not in named:
                named.add((test, result))
                print(f"{clear}failed: {test}", flush=True)
        if clear or time.monotonic() >= shown_s + _LOG_S:
            shown_s = time.monotonic()
            line = f"{_clock(shown_s - began_s)}  {', '.join(map(state_of, records))}"
            print(clear + line, end="" if clear else "\n", flush=True)
    print(clear, end="")


def last_line(records: Sequence[Path], *, has_passed: bool, seconds: float) -> str:
    counts = Counter(result.outcome for each in records for result in read(each).values())
    outcomes = ", ".join(f"{counts[each]} {each}" for each in ("passed", "failed", "skipped"))
    if not (has_passed or counts["failed"]):
        outcomes += ", and an error outside the tests, shown above"
    return (
        f"{'PASSED' if has_passed else 'FAILED'} in {_clock(seconds)}: {outcomes}. Logs: {records[0].parent}"
    )


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["watch", *names] if names:
            watch([*map(Path, names)])
        case ["end", status, seconds, *names] if names:
            print(last_line([*map(Path, names)], has_passed=status == "0", seconds=int(seconds)))
        case _:
            sys.exit(__doc__)
