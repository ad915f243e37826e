"""An ordinary day of a pair with more clients than any slice of work has."""

import time
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import patch

import trio

import gossipsa
from gossipsa.daemon.run_loop import RunLoop
from tests.lab.mass.pair import REAL_CLIENTS, Pair
from tests.lab.mass.population import Population
from tests.walks import Walks

_CLIENTS = 1_500
_DAY_S = 135
"""Longer than two of the rarest chores."""


def timed_walks(results: Path) -> dict[str, Any]:
    """No task of the owner or the standby walks all clients in one turn, even while they are monitored."""
    found, begun, run = results / "walks.txt", results / "walks.begun", RunLoop.run
    found.write_text("")
    begun.unlink(missing_ok=True)

    def report(walk: str) -> None:
        with found.open("a") as file:
            print(walk, file=file)

    async def run_watched(loop: RunLoop) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run, loop)
            while not begun.exists():  # noqa: ASYNC110 - the scenario is another process
                await trio.sleep(1)
            report("watching")
            trio.lowlevel.add_instrument(walks := Walks(gossipsa, _CLIENTS * 9 // 10, report))
            walks.start()

    # The daemons are forks of this process.
    with patch.object(RunLoop, "run", run_watched), Pair(results, has_address=True) as pair:
        pair.start_gateways()
        pair.start_daemons()
        pair.connect_clients()
        with closing(Population(_CLIENTS, pair.address, all_follow=False)) as crowd:
            crowd.connect(crowd.clients)
            crowd.wait(lambda: pair.ask("b")["armed"].get("a", 0) >= _CLIENTS + REAL_CLIENTS, "arming")
            crowd.begin_habits()
            time.sleep(10)
            begun.touch()
            for _ in range(_DAY_S // 15):
                time.sleep(15)
                for name in pair.nodes:
                    pair.ask(name)
                    pair.ask(name, "metrics")
    lines = found.read_text().splitlines()
    return {"watched": lines.count("watching"), "walks": sorted(set(lines) - {"watching"})}


timed_walks.needs_own_kernel = True
