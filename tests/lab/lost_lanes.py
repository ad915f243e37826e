"""Uses up the lanes of a pair of gateways."""

import json
import time

from tests.lab.laboratory import Laboratory

_SETTLE_S = 3.0
_TIMEOUT_S = 30.0
_RESTARTS_MAX = 8


def lose_lanes(lab: Laboratory, *, owner: str, standby: str, clients: int) -> None:
    """Kill the standby's gossipsa, which loses half of the lanes, until the clients have none."""
    for _ in range(_RESTARTS_MAX):
        lab.nodes[standby].kill()
        lab.nodes[standby].start()
        time.sleep(_SETTLE_S)
        rehearsal = lab.nodes[owner].command("rehearse", "--json", timeout_s=_TIMEOUT_S)
        if json.loads(rehearsal.stdout)["left"].get("no-lane", 0) >= clients:
            return
