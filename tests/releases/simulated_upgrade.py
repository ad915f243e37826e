"""A rolling upgrade in the simulator, with the cores of both releases: every gateway, and back again.

python -m tests.releases.simulated_upgrade [--gateways 16] [--clients 32] [--seed 0]
"""

import argparse
import sys
from collections import Counter
from functools import partial
from typing import Any

from gossipsa.core.gateway import Gateway
from sim.checkers import Violation
from sim.engine.observations import ClientMoved, Observation
from sim.engine.virtual_clock import MILLISECOND_NS
from sim.scenarios.scenario import Scenario, Stage, run
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.process import Core
from sim.world.shared_crypto import shared_crypto
from tests.releases.earlier_cores import LatestCore

AWAY_MS = 1_000
"""From the goodbye of one release to the start of the other."""
_BETWEEN_S = 2.0
_REST_S = 6.0


class Upgrade:
    """Counts what must not happen, and decides which release a gateway starts with."""

    observes = (ClientMoved,)

    def __init__(self) -> None:
        self.upgraded: set[str] = set()
        self.moves = 0
        self.cluster: Cluster

    def watch(self, cluster: Cluster) -> Upgrade:
        self.cluster = cluster
        return self

    def make_core(self, **arguments: Any) -> Core:
        kind = Gateway if arguments["keyring"].name in self.upgraded else LatestCore
        core: Core = kind(**arguments)
        return core

    def script(self, stage: Stage) -> None:
        """One gateway after the other, each once there and once back."""
        names = stage.gateways()
        turns = [(name, is_newer) for is_newer in (True, False) for name in names]
        for number, (name, is_newer) in enumerate(turns):
            stage.after(number * _BETWEEN_S, partial(self._restart, stage, name, is_newer=is_newer))

    def _restart(self, stage: Stage, name: str, *, is_newer: bool) -> None:
        (self.upgraded.add if is_newer else self.upgraded.discard)(name)
        stage.faults.leave(name, AWAY_MS * MILLISECOND_NS)

    def observe(self, observation: Observation) -> None:
        self.moves += isinstance(observation, ClientMoved)

    def sample(self) -> None:
        """Nothing to see between events."""

    def settle(self) -> None:
        """What is to be at the end is in `findings`."""

    def findings(self) -> dict[str, int]:
        """What went wrong, each by how often; all zero after a good upgrade."""
        counts = self.cluster.trace.counts
        copies: Counter[str] = Counter()
        for status in self.cluster.statuses().values():
            copies.update(status.copies)
        wanted = self.cluster.settings.replication.replicas
        return {
            "taken for dead": counts["gateway-failed"],
            "clients moved": self.moves,
            "takeovers begun": counts["takeover-begun"],
            "clients short of copies": len(self.cluster.clients) - copies[str(wanted)],
        }


def upgrade(*, gateways: int, clients: int, seed: int) -> tuple[dict[str, int], Violation | None]:
    """Runs one. Raises NoHistoryError."""
    upgrading = Upgrade()
    scenario = Scenario(
        name="upgrade",
        summary="every gateway is upgraded and taken back: nobody is taken for dead, nobody moves",
        script=upgrading.script,
        duration_s=2 * gateways * _BETWEEN_S + _REST_S,
        cluster=ClusterSettings(gateways=gateways, clients=clients, packet_interval_ns=250 * MILLISECOND_NS),
    )
    with shared_crypto():
        outcome = run(scenario, seed, make_core=upgrading.make_core, make_watchers=(upgrading.watch,))
    return upgrading.findings(), outcome.violation


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.releases.simulated_upgrade")
    parser.add_argument("--gateways", type=int, default=16)
    parser.add_argument("--clients", type=int, default=32)
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    found, violation = upgrade(gateways=options.gateways, clients=options.clients, seed=options.seed)
    for what, count in found.items():
        print(f"{what}: {count}")
    print(violation or "nothing violated")
    return 1 if violation or any(found.values()) else 0


if __name__ == "__main__":
    sys.exit(main())
