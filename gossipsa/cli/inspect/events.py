"""`gossipsa events`: the events of all gateways, merged by time."""

import argparse
import sys
import time
from collections.abc import Iterable, Iterator
from functools import partial

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, ask
from gossipsa.cli.common.text_table import warning
from gossipsa.cli.common.times import add_since, local_time
from gossipsa.cli.inspect.event_stream import EventStream
from gossipsa.daemon.events.event_catalogue import EVENTS
from gossipsa.daemon.events.event_details import detail_in_words
from gossipsa.plain_text import plain, plain_json
from gossipsa.status import Happening

POLL_S = 1.0
_SHOWN = 50
_GENERAL_SHOWN = 20


def add_events(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Merges the events that each running gateway keeps in memory, oldest first. "
        "docs/reference/events.md explains every event. `gossipsa history` outlasts restarts.",
        examples=[
            ("Watch events as they happen", "sudo gossipsa events --follow"),
            ("Show the last 200 events of this gateway", "sudo gossipsa events --here --last 200"),
        ],
    )
    add_config(parser)
    parser.add_argument(
        "--json", action="store_true", help="print one JSON object per line; see docs/reference/json.md"
    )
    parser.add_argument("--follow", "-f", action="store_true", help="keep printing new events until Ctrl-C")
    parser.add_argument("--here", action="store_true", help="show only this gateway's events")
    parser.add_argument(
        "--last",
        type=int,
        metavar="N",
        help=f"start with the last N events (default: all with --since; otherwise {_SHOWN}, and in text "
        f"output also the last {_GENERAL_SHOWN} that concern no single client)",
    )
    add_since(parser)
    parser.add_argument(
        "--takeover",
        metavar="ID",
        help="show only the events of one takeover; ID is the value after `takeover=` in the output",
    )
    parser.set_defaults(command=_events)


def _events(options: argparse.Namespace) -> None:
    stream = EventStream(partial(ask, options.config, "events", **({"alone": True} if options.here else {})))
    shown, answers = stream.more()
    gaps = tuple(answers.gaps())
    _print_gaps(gaps)
    wanted = _wanted(shown, options.takeover)
    if options.since is not None:
        wanted = [each for each in wanted if each[0] >= options.since]
        _print_gaps(_forgotten(shown, options.since))
    _print(_last(wanted, options), options)
    if not (wanted or options.follow or options.json):
        of = "" if options.takeover is None else f" of takeover '{plain(options.takeover)}'"
        print(f"No recent events{of}.", file=sys.stderr)
    while options.follow:
        sys.stdout.flush()
        time.sleep(POLL_S)
        shown, answers = stream.more()
        before, gaps = gaps, tuple(answers.gaps())
        _print_gaps(line for line in gaps if line not in before)
        _print(_wanted(shown, options.takeover), options)


def _last(
    events: list[tuple[float, Happening]], options: argparse.Namespace
) -> list[tuple[float, Happening]]:
    if options.last is not None:
        return events[-options.last :] if options.last > 0 else []
    if options.since is not None:
        return events
    general = [] if options.json else [each for each in events if not each[1].client][-_GENERAL_SHOWN:]
    return [each for each in events[:-_SHOWN] if each in general] + events[-_SHOWN:]


def _forgotten(events: Iterable[tuple[float, Happening]], since_s: float) -> Iterator[str]:
    """A warning for each gateway whose unbroken series of events starts after `since_s`."""
    numbers: dict[str, int] = {}
    starts_s: dict[str, float] = {}
    for unix_s, event in events:
        if numbers.get(event.own) != event.number - 1:
            starts_s[event.own] = unix_s
        numbers[event.own] = event.number
    for name, start_s in sorted(starts_s.items()):
        if start_s > since_s:
            yield warning(
                f"the events of {plain(name)} are complete only from {local_time(start_s)}. For earlier "
                "ones, see `gossipsa history`, or `journalctl -u gossipsa` there"
            )


def _wanted(events: Iterable[tuple[float, Happening]], takeover: str | None) -> list[tuple[float, Happening]]:
    return [(unix_s, event) for unix_s, event in events if takeover in (None, event.takeover)]


def _print_gaps(lines: Iterable[str]) -> None:
    for line in lines:
        print(line, file=sys.stderr)


def _print(events: Iterable[tuple[float, Happening]], options: argparse.Namespace) -> None:
    for unix_s, event in events:
        print(_as_json(unix_s, event) if options.json else plain(" ".join(_as_text(unix_s, event))))


def _as_json(unix_s: float, event: Happening) -> str:
    fields = msgspec.structs.asdict(event)
    del fields["ago_s"]
    return plain_json(msgspec.json.encode({"time": round(unix_s, 3), **fields}).decode())


def _as_text(unix_s: float, event: Happening) -> Iterator[str]:
    """The words of an event's line. Time, gateway and event name have fixed positions, for `awk`."""
    yield f"{local_time(unix_s)}.{int(unix_s % 1 * 1000):03}"
    yield f"{event.own}: {event.event}"
    if event.gateway:
        yield f"gateway={event.gateway}"
    if event.client:
        yield f"client={event.identity or event.client[:12]}"
    if event.count != 1:
        yield f"count={event.count}"
    if event.takeover:
        yield f"takeover={event.takeover}"
    if event.detail:
        yield f"({detail_in_words(event.event, event.detail)})"


def phrase(event: str, gateway: str) -> str:
    """The event as a short phrase; its name if this version does not know the event."""
    if event not in EVENTS:
        return f"{event} {gateway}" if gateway else event
    return EVENTS[event].phrase.replace("{gateway}", gateway or "another gateway")
