"""Compares a history's record with the promise: a client fares no worse than its twin at a plain gateway."""

import time
from collections import Counter, defaultdict
from collections.abc import Iterator

from tests.lab.acceptance.chaos.record import Check, Lag, Played, Record
from tests.lab.acceptance.matrix.faults import CELLS, NO_LOSS, STANDBY
from tests.lab.acceptance.matrix.mesh import HEALTHY, OFF

ACTION_S = 2.0
"""How far a client may be behind its twin after an action of its own, such as waking."""
_BEFORE_S, _AFTER_S = 0.5, 2.0
"""A step also explains an outage that begins with a probe in flight, or shortly after the step's end."""


def violations(record: Record) -> list[str]:
    return [text for _, text in _violations(record)]


def timeline(record: Record) -> str:
    """Return the steps, changes of health and violations, with the times of day that the logs have."""
    lines = []
    for played in record.steps:
        lags = [each for each in record.lags if _cause(each, record) is played]
        worst = max(lags, key=lambda each: each.behind_s, default=None)
        note = f"  ({worst.client} is {worst.behind_s:.1f} s behind its twin)" if worst else ""
        lines.append((played.began_s, f"  {played.step.text}{note}"))
    shown = ""
    for check in record.checks:
        health = ", ".join(f"{name} {status.state}" for name, status in check.status.items())
        if health != shown:
            lines.append((check.at_s, f"      {health}"))
        shown = health
    lines += [(at_s, f"! {text}") for at_s, text in _violations(record)]
    lines.sort(key=lambda each: each[0])
    return "\n".join(f"{time.strftime('%T', time.gmtime(at_s))} {text}" for at_s, text in lines)


def _violations(record: Record) -> Iterator[tuple[float, str]]:
    late = [each for each in record.lags if each.behind_s > _limit_s(_cause(each, record))]
    by_second = defaultdict(list)
    for lag in late:
        by_second[int(lag.began_s), lag.direction, _limit_s(_cause(lag, record))].append(lag)
    for (_, direction, limit_s), lags in by_second.items():
        behind = ", ".join(f"{each.client} {each.behind_s} s" for each in lags)
        yield lags[0].began_s, f"traffic {direction} is more than {limit_s} s behind the twin's: {behind}"
    for played in record.steps:
        if played.failed:
            yield (
                played.ended_s,
                f"{played.step.verb} worked only for the twins of {', '.join(played.failed)}",
            )
    first_seen_s: dict[str, float] = {}
    for check in record.checks:
        for text in (*_of_sessions(check), *_of_health(check, late)):
            first_seen_s.setdefault(text, check.at_s)
    yield from ((at_s, text) for text, at_s in first_seen_s.items())
    yield from ((record.steps[-1].ended_s, text) for text in _of_whole_run(record))


def _cause(lag: Lag, record: Record) -> Played | None:
    """Return the step that allows the longest outage at the time. Limits do not add up."""
    causes = [
        each
        for each in record.steps
        if each.began_s - _BEFORE_S <= lag.began_s <= each.ended_s + _AFTER_S
        and (each.step.verb == "fault" or lag.client in each.step.arguments)
    ]
    # An action that was complete before a fault struck does not excuse that fault.
    struck_s = max((each.began_s for each in causes if each.step.verb == "fault"), default=0.0)
    causes = [each for each in causes if each.ended_s >= struck_s]
    return max(reversed(causes), key=_limit_s, default=None)


def _limit_s(cause: Played | None) -> float:
    if cause is None:
        return NO_LOSS
    if cause.step.verb != "fault":
        return ACTION_S
    cell = CELLS[cause.step.arguments[0]]
    return NO_LOSS if cell.role == STANDBY else cell.fault.outage_max_s


def _of_sessions(check: Check) -> Iterator[str]:
    for name, view in check.clients.items():
        if view.actual and view.actual != view.expected:
            yield f"{name} has {view.actual} instead of {view.expected}"
        elif not view.actual and view.twin_has_session:
            yield f"{name} has lost its session"
    leases = Counter(view.actual.virtual_ip for view in check.clients.values() if view.actual)
    yield from (f"{count} clients have the virtual IP {ip}" for ip, count in leases.items() if count > 1)


def _of_health(check: Check, late: list[Lag]) -> Iterator[str]:
    if not check.faults and not check.is_ready:
        said = "; ".join(f"{name}: {status.text or status.state}" for name, status in check.status.items())
        yield f"an alarm or an unprotected client without a fault: {said}"
    if {each.state for each in check.status.values()} - {OFF} == {HEALTHY}:
        if down := sorted({each.client for each in late if each.began_s < check.at_s < each.ended_s}):
            yield f"the gateways report health, but there is no traffic for {', '.join(down)}"
        yield from (f"no status shows {cell}" for cell in check.faults if CELLS[cell].fault.is_lasting)


def _of_whole_run(record: Record) -> Iterator[str]:
    if record.error:
        yield record.error
    if record.uncompared:
        yield f"not checked, because the twins have no traffic either: {', '.join(record.uncompared)}"
    if record.leftovers:
        yield f"SAs are left on {', '.join(record.leftovers)} after all clients have disconnected"
    if record.clear_text:
        yield f"clear text: {record.clear_text}"
    if record.repeated_sequence_numbers:
        yield f"{record.repeated_sequence_numbers} sequence numbers were used twice"
    if not record.esp_packets:
        yield "the capture has no ESP"
