"""Compares the struck gateway's prediction, and the failover history, with what happened."""

import dataclasses
from collections import Counter
from collections.abc import Iterator

from gossipsa.status import Failover, GatewayStatus
from tests.lab.acceptance.gateway import Gateway
from tests.lab.acceptance.matrix.faults import FAILURE, STOP
from tests.lab.acceptance.matrix.mesh import Mesh


@dataclasses.dataclass
class Prediction:
    moved: dict[str, int]
    lost: int
    at_risk: int
    holders: list[str]
    """The gateways that would get a service address."""


@dataclasses.dataclass
class Result:
    moved: dict[str, int]
    holders: list[str]
    lost: int
    silent: int = 0
    """The clients that a routed address's new holder takes over only when they send."""
    history: Failover | None = None
    """The first new entry about the struck gateway, as another gateway has it after the repair."""


class Forecast:
    """Asks a gateway what its stop or failure would cost, and later asks the others what it did cost."""

    def __init__(self, mesh: Mesh, victim: Gateway, kind: str) -> None:
        self._mesh, self._victim = mesh, victim
        self.prediction = _predicted(kind, mesh.report(victim))
        self._before = self._event_counts()

    def result(self, *, lost: int, silent: int) -> Result:
        """`silent` counts the victim's clients that have sent nothing since the fault."""
        new = {name: counts - self._before[name] for name, counts in self._event_counts().items()}
        moved = {name: counts["client-moved"] for name, counts in new.items()}
        return Result(
            moved=moved,
            silent=min(silent, max(0, sum(self.prediction.moved.values()) - sum(moved.values()))),
            holders=[name for name, counts in new.items() if counts["address-held"]],
            lost=lost,
        )

    def history_entry(self, since_s: float) -> Failover | None:
        entries = self._mesh.history(self._mesh.others(self._victim)[0])
        own = (each for each in entries if each.gateway == self._victim.name)
        return next((each for each in own if each.time + each.duration_s >= since_s), None)

    def _event_counts(self) -> dict[str, Counter[str]]:
        return {
            each.name: Counter(self._mesh.report(each).counts) for each in self._mesh.others(self._victim)
        }


def _predicted(kind: str, status: GatewayStatus) -> Prediction:
    rehearsal, stop = status.rehearsal, status.rehearsal.stop
    holders = sorted(filter(None, stop.addresses.values()))
    if kind == STOP:
        return Prediction(stop.moved, sum(stop.lost.values()), sum(stop.at_risk.values()), holders)
    return Prediction(rehearsal.carried, sum(rehearsal.left.values()), 0, holders)


def violations(kind: str, prediction: Prediction, result: Result) -> Iterator[str]:
    moved, lost = sum(result.moved.values()), result.lost
    is_true = (
        0 <= lost - prediction.lost <= prediction.at_risk
        and moved + result.silent + lost
        == sum(prediction.moved.values()) + prediction.lost + prediction.at_risk
        and result.holders == prediction.holders
        # After a failure, equally near standbys share the clients.
        and (kind == FAILURE or all(result.moved[name] >= count for name, count in prediction.moved.items()))
    )
    if not is_true:
        yield f"{prediction} was wrong: {result}"
    entry = result.history
    if (moved or lost) and (
        entry is None or entry.moved < moved or (entry.lost, entry.planned) != (lost, kind == STOP)
    ):
        yield f"the history is wrong: {result}"
