"""The result of a run in words: the timeline, the clients' outage, and the checks."""

from collections.abc import Sequence

from gossipsa.cli.demo.analysis import Failure, FailureKind, Silence, Verdict, spread
from gossipsa.cli.demo.timeline import TimelineEntry
from gossipsa.plain_text import plural

_FAILURES_SHOWN = 3
"""The limit applies to each kind of failed check."""
_DELAY_MAX_NS = 200_000_000
"""A longer delay of undisturbed traffic distorts an outage of under a second."""


def slowness_of(verdict: Verdict, *, packet_interval_ns: int) -> str:
    """A remark if the machine delayed even the clients that nothing happened to; otherwise empty."""
    gaps = spread(verdict.undisturbed)
    if gaps is None or gaps.median_ns <= packet_interval_ns + _DELAY_MAX_NS:
        return ""
    return (
        f"This machine was too slow for these figures: even the other clients waited "
        f"{gaps.median_ns / 1e9:.1f} s. Stop other work, or use fewer --clients."
    )


def summary_of(verdict: Verdict, *, killed: str) -> str:
    """The result in one sentence."""
    outage = spread(verdict.moved)
    if not verdict.is_success or outage is None:
        return f"The failover of {killed} did not succeed: {plural(len(verdict.failures), 'check')} failed."
    return (
        f"{plural(len(verdict.moved), 'client')} of {killed} failed over without reconnecting. "
        f"Longest gap in traffic: {outage.max_ns / 1e9:.2f} s."
    )


def report(verdict: Verdict, *, timeline: Sequence[TimelineEntry], killed: str) -> str:
    """Everything that is printed at the end."""
    lines = [
        *(f"   {entry}" for entry in timeline),
        "",
        f"   {'LONGEST GAP IN TRAFFIC':<26}{'CLIENTS':>8}{'MEDIAN':>10}{'P99':>10}{'MAX':>10}",
        _gaps(f"clients of {killed}", verdict.moved),
        _gaps("all other clients", verdict.undisturbed),
        "",
        summary_of(verdict, killed=killed),
        *_checks(verdict),
    ]
    return "\n".join(lines)


def _gaps(label: str, silences: Sequence[Silence]) -> str:
    found = spread(silences)
    lengths_ns = () if found is None else (found.median_ns, found.p99_ns, found.max_ns)
    return f"   {label:<26}{len(silences):>8}" + "".join(f"{each / 1e6:>7.0f} ms" for each in lengths_ns)


def _checks(verdict: Verdict) -> list[str]:
    if verdict.is_success:
        return [
            f"The clients checked all {verdict.packets} ESP packets that they received:",
            "   - No sequence number or IV was used twice under one key.",
            "   - No client was served by two gateways at once.",
            "   - No client of another gateway was moved.",
        ]
    lines = []
    for kind in FailureKind:
        found = [failure for failure in verdict.failures if failure.kind is kind]
        if found:
            lines.append(f"   - {kind.value} ({plural(len(found), 'time')})")
            lines += [f"       {_describe(failure)}" for failure in found[:_FAILURES_SHOWN]]
            if len(found) > _FAILURES_SHOWN:
                lines.append(f"       and {len(found) - _FAILURES_SHOWN} more")
    return lines


def _describe(failure: Failure) -> str:
    return f"client {failure.client[:8]}: {failure.detail}" if failure.client else failure.detail
