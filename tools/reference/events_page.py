"""docs/reference/events.md: every event, from the event catalogue."""

from collections.abc import Iterator

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.daemon.declarations import EventKind
from gossipsa.daemon.events.event_catalogue import GROUPS
from tools.reference.markdown import anchored, link_to, prose, table

_INTRODUCTION = """
This page lists every event that the daemon reports, what it means, and what to do about it. An event's name
is stable, and is the value of `event=` in the log. The wording of its detail may change between versions.

| To see | Use |
| --- | --- |
| Recent events on all gateways | [`gossipsa events`](commands.md#events) |
| The last 16 events of one client on each gateway | [`gossipsa explain`](commands.md#explain) |
| This gateway's events at [`[log] level`](settings.md#log-level) or above | `journalctl -u gossipsa` |
| Only its warnings and errors | `journalctl -u gossipsa -p warning` |
| This gateway's events as [JSON](json.md#log-line) | [`[log] events_file`](settings.md#log-events_file) |
| How often each event happened | [`gossipsa_events_total`](metrics.md#gossipsa_events_total) |

`gossipsa events` and `gossipsa explain` read events from memory, so a restart of the daemon clears them.
Each gateway keeps the history of the 16,384 clients that most recently had an event.

Events of level `info` also occur in a healthy mesh. An event that is marked *rate-limited* can be caused by
other hosts at any rate, so the log has one line per minute for its repetitions, with a `count`.
"""
_REASONS = "Reasons for an end"


def events_page() -> Iterator[str]:
    """The blocks of the page."""
    yield "# Events"
    yield _INTRODUCTION
    yield "\n".join(f"- {link_to(heading)}" for heading in (*GROUPS, _REASONS))
    for heading, kinds in GROUPS.items():
        yield f"## {heading}"
        yield table(("Event", "Level", "Meaning", "What to do"), map(_row, kinds))
    yield f"## {_REASONS}"
    yield "The values of `reason` in `client-gone` and in [`gossipsa sessions`](commands.md#sessions)."
    yield table(("Reason", "Meaning"), ((f"`{each.word}`", prose(each.text)) for each in EndReason))


def _row(kind: EventKind) -> tuple[str, ...]:
    level = f"{kind.level}, rate-limited" if kind.is_repeated else kind.level
    return anchored(kind.name), level, prose(kind.meaning), prose(kind.action)
