"""Runs each pair in a kernel of its own, and reports on both. `make showcase` calls this."""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import msgspec

from tests.bench.fault_pairs import ADVERTISEMENT_S, DPD_DELAY_S, GIVES_UP_S
from tests.lab import clock, kernel
from tests.lab.acceptance.job import run_on_testbed
from tests.lab.debian_root import RootUnavailableError
from tests.lab.interface_module import ModuleUnavailableError
from tests.showcase import picture, report, story
from tests.showcase.findings import FINDINGS_FILE, GOSSIPSA, PING_INTERVAL_S, TITLES, Findings
from tests.showcase.pairs import Lan
from tests.showcase.preparation import SYSTEM, SetupFailedError, prepare

_LAB_ERRORS = (
    *(kernel.KernelUnavailableError, kernel.JobTimeoutError, SetupFailedError),
    *(RootUnavailableError, ModuleUnavailableError, subprocess.CalledProcessError),
)
_NOTES = (
    "gossipsa has its default timers, and the settings that `gossipsa setup` writes. "
    "All hosts share one processor.",
    f"keepalived is tuned: it advertises every {ADVERTISEMENT_S} s, tracks charon, and stops after charon.",
    f"All clients are tuned to reconnect: DPD after {DPD_DELAY_S} s, with a timeout of {GIVES_UP_S:.1f} s. "
    f"They ping every {PING_INTERVAL_S} s.",
    "A download outlives its session only if the client happens to get the same virtual IP again.",
)


class _Narrator:
    """Prints the story's lines from a kernel's output, with the minutes and seconds since the start."""

    def __init__(self) -> None:
        self._began_s = time.monotonic()
        self._unfinished = ""

    def show(self, output: str) -> None:
        *lines, self._unfinished = (self._unfinished + output).split("\n")
        minutes, seconds = divmod(int(time.monotonic() - self._began_s), 60)
        for line in lines:
            if text := line.partition(story.STORY_PREFIX)[2]:
                print(f"  {minutes}:{seconds:02}  {text}", flush=True)


def _run_pair(name: str, package: Path, results: Path, narrator: _Narrator) -> Findings:
    print(f"\nThe pair with {TITLES[name]}", flush=True)
    done = run_on_testbed(
        [story.__name__, name],
        Lan,
        system=SYSTEM,
        package=package,
        results=results,
        show=narrator.show,
    )
    if done.exit_status:
        last = "\n".join(done.console.splitlines()[-8:])
        sys.exit(f"{last}\nshowcase: the pair with {TITLES[name]} failed. Its logs are in {results}")
    return msgspec.json.decode((results / FINDINGS_FILE).read_bytes(), type=Findings)


def _measure(results: Path) -> dict[str, Findings]:
    for name in TITLES:
        shutil.rmtree(results / name, ignore_errors=True)
    with tempfile.TemporaryDirectory(prefix="gossipsa-showcase-") as directory:
        package = prepare(Path(directory))
        narrator = _Narrator()
        return {name: _run_pair(name, package, results / name, narrator) for name in TITLES}


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.showcase")
    parser.add_argument("results", type=Path)
    results = parser.parse_args().results.resolve()
    if not os.environ.get(clock.CLOCK_VARIABLE):
        clock.use_real_clock()
    for number in (signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.default_int_handler)
    file = results / "showcase.png"
    file.unlink(missing_ok=True)
    try:
        pairs = _measure(results)
    except _LAB_ERRORS as error:
        sys.exit(f"showcase: {error}")
    except KeyboardInterrupt:
        print("\nshowcase: interrupted", file=sys.stderr)
        sys.exit(128 + signal.SIGINT)
    notes = _NOTES if clock.chosen() == clock.REAL else (*_NOTES, f"Measured on the {clock.chosen()}.")
    print("", report.table(pairs), "", *notes, sep="\n")
    picture.draw(file, pairs, notes)
    print(f"\nThe picture is {file}, and the logs are beside it.", flush=True)
    if failures := report.failures(pairs[GOSSIPSA]):
        sys.exit("\n  ".join(("showcase: gossipsa did not protect every client:", *failures)))


if __name__ == "__main__":
    main()
