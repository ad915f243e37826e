"""The steps of the failover, in chronological order."""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median_low

from gossipsa.cli.demo.analysis import Run
from gossipsa.cli.demo.happenings import EventFiles
from gossipsa.cli.demo.observation import ClientObservation
from gossipsa.plain_text import plural

_NS_PER_S = 1e9
_REPORTS = {
    "gateway-suspected": "It does not answer a probe, so another gateway suspects it.",
    "gateway-failed": "It still does not answer, and is declared dead.",
    "takeover-begun": "The standbys start to install its clients' SAs from their copies.",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class TimelineEntry:
    """One step of the failover."""

    after_kill_ns: int
    text: str

    def __str__(self) -> str:
        return f"{self.after_kill_ns / _NS_PER_S:5.2f} s  {self.text}"


def reported_timeline(events: EventFiles, *, name: str, killed_at_ns: int) -> tuple[TimelineEntry, ...]:
    """The kill, and the first report of each following step by any other gateway."""
    entries = [TimelineEntry(after_kill_ns=0, text=f"{name} is killed with SIGKILL.")]
    for event, text in _REPORTS.items():
        times = events.times_of(event, gateway=name, since_ns=killed_at_ns)
        entries += [TimelineEntry(after_kill_ns=at_ns - killed_at_ns, text=text) for at_ns in times[:1]]
    return tuple(entries)


def client_timeline(observations: Sequence[ClientObservation], run: Run) -> tuple[TimelineEntry, ...]:
    """The steps that the killed gateway's clients observed."""
    orphans = [each for each in observations if each.first_gateway == run.killed]
    answered_ns = sorted(move.at_ns for each in orphans for move in each.moves[:1])
    served_ns = sorted(
        next(packet.at_ns for packet in each.packets if packet.gateway != run.killed)
        for each in orphans
        if any(packet.gateway != run.killed for packet in each.packets)
    )
    moments: list[tuple[int, str]] = []
    if answered_ns:
        moments += [
            (answered_ns[0], "The first client confirms its redirect, a MOBIKE address update."),
            (median_low(answered_ns), "Half of the redirects are confirmed."),
            (answered_ns[-1], "The last redirect is confirmed."),
        ]
    if served_ns:
        count = f"{len(served_ns)} of {plural(len(orphans), 'client')}"
        moments.append((served_ns[-1], f"Traffic flows again for {count}."))
    return tuple(TimelineEntry(after_kill_ns=at_ns - run.killed_at_ns, text=text) for at_ns, text in moments)
