"""`python -m tests.fuzz TARGET|all --executions N`: a campaign, and a table of what was run and found.

A long one can be had in pieces: with `--resume` each call goes on where the last one ended, cheapest targets
first, and ends after `--total-seconds`.
"""

import argparse
import importlib.util
import logging
import os
import re
import sys
import time
import traceback
from pathlib import Path

from tests.fuzz import campaign
from tests.fuzz.tally import Tally
from tests.fuzz.target import Target

_EXECUTED = re.compile(r"stat::number_of_executed_units:\s*(\d+)")
_COVERED = re.compile(r"cov: (\d+)")


def main() -> int:
    options = _options()
    options.out.mkdir(parents=True, exist_ok=True)
    guided = not options.unguided and importlib.util.find_spec("atheris") is not None
    if not (guided or options.unguided):
        print("atheris is not installed: mutation without coverage", file=sys.stderr)
    targets = _load(guided=guided)
    if options.target == "list":
        print("\n".join(targets))
        return 0
    names = list(targets) if options.target == "all" else [options.target]
    tally = Tally(options.out)
    if options.resume:
        names.sort(key=lambda name: tally.left_s(name, options.executions))
        # Other input than in the pieces before.
        options.seed += time.time_ns()
    end_s = time.monotonic() + options.total_seconds if options.total_seconds else None
    engine = "atheris" if guided else "mutation"
    print(f"| target | {engine}, executions | edges | found |\n|{'---|' * 4}", flush=True)
    status = 0
    for name in names:
        left = options.executions - (tally.executions(name) if options.resume else 0)
        seconds = options.seconds
        if end_s is not None:
            seconds = min(seconds or sys.maxsize, int(end_s - time.monotonic()))
            if seconds <= 0:
                break
            if options.resume and not tally.executions(name):
                # How dear it is has to be found out first.
                seconds = 1
        if left > 0:
            status |= _run(targets[name], options, tally, executions=left, seconds=seconds, guided=guided)
    if options.resume:
        done = [min(tally.executions(name), options.executions) for name in targets]
        whole = sum(count == options.executions for count in done)
        print(f"\n{whole} of {len(targets)} targets have had {options.executions:,} executions")
    return status


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.fuzz")
    parser.add_argument("target", help="name of a target, or all, or list")
    parser.add_argument("--executions", type=int, default=100_000, help="of each target")
    parser.add_argument("--seconds", type=int, default=0, help="at most so long a target; 0 for no limit")
    parser.add_argument("--total-seconds", type=int, default=0, help="at most so long in all")
    parser.add_argument("--seed", type=int, default=0)
    parser.add_argument("--out", type=Path, default=Path("out/fuzz"), help="where findings go")
    parser.add_argument("--unguided", action="store_true", help="without atheris: many times as fast")
    parser.add_argument("--resume", action="store_true", help="count what earlier calls did")
    return parser.parse_args()


def _load(*, guided: bool) -> dict[str, Target]:
    """The registry loads the whole product, instrumented for coverage."""
    if guided:
        import atheris  # noqa: PLC0415 - an optional dependency

        with atheris.instrument_imports(include=["gossipsa"], enable_loader_override=False):
            from tests.fuzz.registry import all_targets  # noqa: PLC0415
    else:
        from tests.fuzz.registry import all_targets  # noqa: PLC0415
    return all_targets()


def _run(
    target: Target,
    options: argparse.Namespace,
    tally: Tally,
    *,
    executions: int,
    seconds: int,
    guided: bool,
) -> int:
    """Runs one target in a process of its own, which libFuzzer ends. Returns 0 if nothing was found."""
    log = options.out / f"{target.name}.log"
    started_s = time.monotonic()
    child = os.fork()
    if child == 0:
        with log.open("wb") as opened:
            os.dup2(opened.fileno(), sys.stderr.fileno())
        # A line for each bad file would take longer than reading it.
        logging.disable()
        status = 1
        try:
            run = campaign.run_guided if guided else campaign.run_unguided
            run(target, executions=executions, seconds=seconds, seed=options.seed, findings=options.out)
            status = 0
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(status)
    _, wait_status = os.waitpid(child, 0)
    text = log.read_text(errors="replace")
    executed, covered = _EXECUTED.findall(text), _COVERED.findall(text)
    count = int(executed[-1]) if executed else 0
    tally.add(target.name, count, time.monotonic() - started_s)
    found = 0 if wait_status == 0 else 1
    print(
        f"| {target.name} | {count:,} | {covered[-1] if covered else '-'} "
        f"| {f'see {log}' if found else 'nothing'} |",
        flush=True,
    )
    return found


if __name__ == "__main__":
    sys.exit(main())
