"""Compares a history's record with the promise: a client fares no worse than its twin at a plain gateway."""

import math
import time
from collections import Counter, defaultdict
from collections.abc import Iterator

from tests.lab.acceptance.chaos import aging, alarms, answers, predictions
from tests.lab.acceptance.chaos.allowances import (
    HA_POOLS,
    UNKNOWN_KEYS,
    allowance,
    limit_of_failure,
    limit_of_lag,
    outage_max_s,
)
from tests.lab.acceptance.chaos.record import Check, ClientView, Finding, Lag, Played, Record
from tests.lab.acceptance.matrix.faults import CELLS
from tests.lab.acceptance.matrix.mesh import HEALTHY, OFF

_LATE_S, _UNTIMED_S = 3.0, 15.0
"""An outage that ends so long after its limit has only missed a time: with the slowdown, and without it."""
UNTIMED = "Times are not judged without the slowdown"


def violations(record: Record) -> list[Finding]:
    return [each for each in _findings(record) if not each.limit]


def exceptions(record: Record) -> Counter[str]:
    """Count the clients that met each of the documented limits."""
    return Counter(
        limit
        for limit, _ in {
            (each.limit, name) for each in _findings(record) if each.limit for name in each.clients
        }
    )


def timeline(record: Record) -> str:
    """Return the steps, changes of health and findings, with the times of day that the logs have."""
    lines = []
    worst = {
        id(allowance(each, record)[1]): each for each in sorted(record.lags, key=lambda each: each.behind_s)
    }
    for played in record.steps:
        lag = worst.get(id(played))
        note = f"  ({lag.client} is {lag.behind_s:.1f} s behind its twin)" if lag else ""
        action = played.meets or played
        if names := action.failed_for_twin + action.failed_for_both:
            note += f"  (fails at the control for {', '.join(names)})"
        lines.append((played.began_s, f"  {played.step.text}{note}"))
        if said := played.answers:
            lines += [
                (it.ended_s, f"      after {it.ended_s - it.began_s:.0f} s: {it.text}") for it in said.watches
            ]
            lines.append((said.stop_began_s or played.ended_s, f"      {said.text}"))
    shown = ""
    for check in record.checks:
        health = ", ".join(f"{name} {status.state}" for name, status in check.status.items())
        if health != shown:
            lines.append((check.at_s, f"      {health}"))
        shown = health
    for each in _findings(record):
        lines.append(
            (each.at_s, f"~ {each.text} (a known limit: {each.limit})" if each.limit else f"! {each.text}")
        )
    lines.sort(key=lambda each: each[0])
    return "\n".join(f"{_time_of_day(at_s)} {text}" for at_s, text in lines)


def explanation(record: Record) -> str:
    """Return the timeline, and then its violations again, for readers who see only the end of a log."""
    found = [f"{_time_of_day(each.at_s)} ! {each.text}" for each in violations(record)]
    return "\n".join([timeline(record), *(["", "Violations:", *sorted(found)] if found else [])])


def _time_of_day(at_s: float) -> str:
    return time.strftime("%T", time.gmtime(at_s))


def _findings(record: Record) -> Iterator[Finding]:
    late = defaultdict(list)
    for lag in record.lags:
        if lag.behind_s > (limit_s := allowance(lag, record)[0]):
            late[int(lag.began_s), lag.direction, limit_s, limit_of_lag(lag, record)].append(lag)
    down = []
    for (_, direction, limit_s, known), lags in late.items():
        behind = ", ".join(f"{each.client} {each.behind_s} s" for each in lags)
        text = f"traffic {direction} is more than {limit_s} s behind the twin's: {behind}"
        late_s = max(each.behind_s - limit_s if each.has_ended else math.inf for each in lags)
        is_missed_time = late_s < _LATE_S
        limit = known or (UNTIMED if late_s < _UNTIMED_S and not record.is_timed else "")
        yield Finding(lags[0].began_s, text, [each.client for each in lags], limit, is_missed_time)
        down += [] if known or is_missed_time else lags
    for played in record.steps:
        yield from _of_step(played, record)
    first_seen: dict[str, Finding] = {}
    for check in record.checks:
        for each in (*_of_sessions(check), *_of_health(check, down)):
            first_seen.setdefault(each.text, each)
    yield from first_seen.values()
    yield from (Finding(*each) for each in record.incidents)
    yield from aging.findings(record)
    yield from alarms.findings(record)
    for packet, seen_s in record.clear_text.items():
        if times_s := [each for each in seen_s if not aging.is_unavoidable(packet, each, record)]:
            yield Finding(times_s[0], f"clear text: {packet}, seen {len(times_s)} times")
    yield from (Finding(record.steps[-1].ended_s, text) for text in _of_whole_run(record))


def _of_step(played: Played, record: Record) -> Iterator[Finding]:
    action = played.meets or played
    if played.is_turned_away:
        yield Finding(played.ended_s, "a new client has no service")
    if played.answers:
        yield from (Finding(played.began_s, text) for text in answers.violations(played.answers, record.lags))
    if played.prediction and played.result:
        kind = CELLS[played.step.arguments[0]].fault.predicted_as
        for text in predictions.violations(kind, played.prediction, played.result):
            yield Finding(played.struck_s, text)
    for name in action.failed:
        text = f"{action.step.verb} worked only for the twin of {name}"
        yield Finding(action.ended_s, text, [name], limit_of_failure(played, name))
    for name in action.renumbered:
        if not any(outage_max_s(each, name) for each in record.steps if each.began_s < action.ended_s):
            text = f"{name} has never moved, but lost its virtual IP"
            yield Finding(action.ended_s, text, [name], HA_POOLS if record.has_ha_pools else "")


def _of_sessions(check: Check) -> Iterator[Finding]:
    for name, view in check.clients.items():
        if text := _of_client(view):
            yield Finding(check.at_s, f"{name} {text}", [name])
        elif view.keeps_unknown_keys and not view.is_protected:
            yield Finding(check.at_s, f"{name} is unprotected", [name], UNKNOWN_KEYS)
    leases = defaultdict(list)
    for name, view in check.clients.items():
        if view.actual:
            leases[view.actual.virtual_ip].append(name)
    for address, names in leases.items():
        if len(names) > 1:
            yield Finding(check.at_s, f"{len(names)} clients have the virtual IP {address}", names)


def _of_client(view: ClientView) -> str:
    if view.actual and view.actual != view.expected:
        return f"has {view.actual} instead of {view.expected}"
    if not view.actual and view.twin_has_session and not view.is_left_to_timers:
        return "has lost its session"
    if view.actual and view.lacks_virtual_ip:
        return "is shown as protected, but not with its virtual IP"
    if view.agrees:
        return ""
    own, twin = (
        f"{each.ike_sas} IKE_SAs {'with' if each.has_esp else 'without'} ESP" for each in view.served
    )
    state = ("is protected" if view.is_protected else "is unprotected") if view.expected else "has left"
    return f"{state}; the mesh has {own} for it, and the control {twin}"


def _of_health(check: Check, down: list[Lag]) -> Iterator[Finding]:
    if not check.faults and not check.is_ready:
        said = "; ".join(f"{name}: {status.text or status.state}" for name, status in check.status.items())
        yield Finding(check.at_s, f"an alarm or a misplaced address without a fault: {said}")
    if {each.state for each in check.status.values()} - {OFF} == {HEALTHY}:
        if names := sorted({each.client for each in down if each.began_s < check.at_s < each.ended_s}):
            text = f"the gateways report health, but there is no traffic for {', '.join(names)}"
            yield Finding(check.at_s, text, names)
        for cell in check.faults:
            if CELLS[cell].fault.is_lasting:
                yield Finding(check.at_s, f"no status shows {cell}")


def _of_whole_run(record: Record) -> Iterator[str]:
    if record.error:
        yield record.error
    if record.uncompared:
        yield f"not checked, because the twins have no traffic either: {', '.join(record.uncompared)}"
    if record.broken_downloads:
        yield f"a download broke, unlike the twin's: {', '.join(record.broken_downloads)}"
    if record.leftovers:
        yield f"left after all clients have gone: {record.leftovers}"
    if record.repeated_sequence_numbers:
        yield f"{record.repeated_sequence_numbers} sequence numbers were used twice"
    if not record.esp_packets:
        yield "the capture has no ESP"
