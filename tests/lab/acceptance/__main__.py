"""Run one deployment of the acceptance lab and show its transcript. Needs root.

python -m tests.lab.acceptance DEPLOYMENT [--system debian13]
"""

import argparse
import signal
import sys
import tempfile
from pathlib import Path

from tests.lab import systems
from tests.lab.acceptance.drill import DEPLOYMENTS
from tests.lab.acceptance.job import build_package, run_drill
from tests.lab.kernel import KernelUnavailableError
from tests.lab.scenario_job import REPOSITORY


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.lab.acceptance")
    parser.add_argument("deployment", choices=DEPLOYMENTS)
    parser.add_argument("--system", choices=systems.NAMES, default=systems.own().name)
    options = parser.parse_args()
    # As an exception, the signal also ends the kernel.
    for each in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(each) is not signal.SIG_IGN:
            signal.signal(each, lambda number, _: sys.exit(f"ended by {signal.Signals(number).name}"))
    system = systems.system(options.system)
    results = REPOSITORY / "out" / "acceptance" / f"{options.deployment}-{system.name}"
    with tempfile.TemporaryDirectory() as directory:
        try:
            done = run_drill(
                options.deployment,
                system=system,
                package=build_package(system, Path(directory)),
                results=results,
                show=lambda text: print(text, end="", flush=True),
            )
        except KernelUnavailableError as error:
            sys.exit(f"the lab cannot run on {system.name}: {error}")
    print(f"exit status {done.exit_status} after {done.wall_s:.0f} s; findings and logs: {results}")
    return done.exit_status


if __name__ == "__main__":
    sys.exit(main())
