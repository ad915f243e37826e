"""Does the page's jobs in order, and continues after a failure. Runs inside the lab's kernel:

    python -m tests.lab.acceptance.changes.run [HEADING ...] --image DIR --package FILE --results DIR

`tests/system/test_routine_changes.py` judges the findings.
"""

import argparse
import json
import time
import traceback
from pathlib import Path
from typing import Any

from tests.lab.acceptance.changes.jobs import JOBS, Jobs, sections
from tests.lab.acceptance.changes.pair import ManagedPair
from tests.lab.acceptance.console import say
from tests.lab.acceptance.drill import FINDINGS_FILE

IDLE = "idle"
_SETTLING_S, _IDLE_S = 10, 65
"""The idle time includes the checks that run once a minute."""


def _idle_logs(pair: ManagedPair, results: Path) -> list[str]:
    """What the gateways' journals get while a client is connected and nothing changes."""
    pair.wait_ready()
    time.sleep(_SETTLING_S)
    pair.keep_new_logs(results / "setup")
    time.sleep(_IDLE_S)
    return [line for each in pair.gateways for line in each.journal(only_new=True).splitlines()]


def _observe(pair: ManagedPair, jobs: Jobs, heading: str) -> dict[str, Any]:
    if JOBS[heading] is Jobs.renumber_address:
        # This concerns every client of the old address, so the new address's client becomes the bystander.
        pair.clients[0].disconnect()
        pair.clients = [jobs.migrant]
    (bystander,) = pair.clients
    session, error = bystander.session().get("responder-spi"), ""
    traffic = pair.start_traffic()
    try:
        JOBS[heading](jobs, sections()[heading])
        pair.wait_ready()
    except Exception:
        error = f"{traceback.format_exc()}{pair.statuses()}"
    flows = traffic.stop().values()
    return {
        "error": error,
        "is_session_kept": bool(session) and bystander.session().get("responder-spi") == session,
        "replies": min(each["sent"] - each["lost"] for each in flows),
        "outage_s": max((each.outage_s for each in traffic.losses()), default=0),
    }


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("headings", nargs="*", default=[IDLE, *JOBS])
    for option in ("--image", "--package", "--results"):
        parser.add_argument(option, type=Path, required=True)
    options = parser.parse_args()
    pair = ManagedPair(image=options.image, package=options.package, results=options.results)
    jobs, findings = Jobs(pair), {}
    assert pair.serves(pair.clients[0])
    for heading in options.headings:
        if heading == IDLE:
            findings[heading] = _idle_logs(pair, options.results)
        else:
            findings[heading] = _observe(pair, jobs, heading)
            pair.keep_new_logs(options.results / JOBS[heading].__name__)
        say(f"{heading}: {findings[heading]}")
        (options.results / FINDINGS_FILE).write_text(json.dumps(findings, indent=1))
    pair.operator.type("alpha", "gossipsa history")
    pair.keep_logs()


if __name__ == "__main__":
    main()
