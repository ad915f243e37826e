"""Boot a kernel, run one scenario in it, keep its findings:

    python -m tests.lab SCENARIO [--system debian13] [--qemu] [--results DIRECTORY]

Needs root. The findings go to DIRECTORY (default out/lab/SCENARIO, on another system than this machine's
out/lab/SCENARIO-SYSTEM). To measure times, set GOSSIPSA_LAB_CLOCK=real.
With GOSSIPSA_LAB_PROFILE=1 the logs have a profile of each gossipsa that reached the end, for
 `python -m pstats`.
"""

import argparse
import signal
import sys
from pathlib import Path

from tests.lab import systems
from tests.lab.kernel import KernelUnavailableError
from tests.lab.run import SCENARIOS
from tests.lab.scenario_job import REPOSITORY, run_scenario

_TIMEOUT_S = 300.0


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.lab")
    parser.add_argument("scenario", choices=SCENARIOS)
    parser.add_argument("--system", choices=systems.NAMES, default=systems.own().name)
    parser.add_argument("--qemu", action="store_true", help="use Debian's ordinary kernel, emulated")
    parser.add_argument("--results", type=Path)
    parser.add_argument("--timeout-s", type=float, default=_TIMEOUT_S)
    arguments = parser.parse_args()
    # As an exception it ends the kernel too.
    for each in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(each) is not signal.SIG_IGN:
            signal.signal(each, lambda number, _: sys.exit(f"ended by {signal.Signals(number).name}"))
    system = systems.system(arguments.system)
    kept = arguments.scenario if system == systems.own() else f"{arguments.scenario}-{system.name}"
    results = (arguments.results or REPOSITORY / "out" / "lab" / kept).resolve()
    try:
        done = run_scenario(
            arguments.scenario,
            system=system,
            results=results,
            timeout_s=arguments.timeout_s,
            uses_qemu=arguments.qemu,
            show=lambda text: print(text, end="", flush=True),
        )
    except KernelUnavailableError as error:
        sys.exit(f"the lab cannot run on {system.name}: {error}")
    print(
        f"exit status {done.exit_status} after {done.wall_s:.1f} s ({system.name}, {done.kernel}); "
        f"findings: {results}"
    )
    return done.exit_status


if __name__ == "__main__":
    sys.exit(main())
