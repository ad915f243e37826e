"""Compares the struck gateway's prediction, and the failover history, with what happened."""

import dataclasses
from collections.abc import Iterator

from gossipsa.status import Failover, GatewayStatus

STOP, FAILURE = "stop", "failure"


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
    history: Failover | None = None
    """The first new entry about the struck gateway, as another gateway has it after the repair."""


def predicted(kind: str, status: GatewayStatus) -> Prediction:
    rehearsal, stop = status.rehearsal, status.rehearsal.stop
    holders = sorted(filter(None, stop.addresses.values()))
    if kind == STOP:
        return Prediction(stop.moved, sum(stop.lost.values()), sum(stop.at_risk.values()), holders)
    return Prediction(rehearsal.carried, sum(rehearsal.left.values()), 0, holders)


def violations(kind: str, prediction: Prediction, result: Result, *, lost: int) -> Iterator[str]:
    moved = sum(result.moved.values())
    is_true = (
        0 <= lost - prediction.lost <= prediction.at_risk
        and moved + lost == sum(prediction.moved.values()) + prediction.lost + prediction.at_risk
        and result.holders == prediction.holders
        # After a failure, equally near standbys share the clients.
        and (kind == FAILURE or all(result.moved[name] >= count for name, count in prediction.moved.items()))
    )
    if not is_true:
        yield f"{prediction} was wrong: {result}, {lost} sessions lost"
    entry = result.history
    if (moved or lost) and (
        entry is None or entry.moved < moved or (entry.lost, entry.planned) != (lost, kind == STOP)
    ):
        yield f"the history is wrong: {result}, {lost} sessions lost"
