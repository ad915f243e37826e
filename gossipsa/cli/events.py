"""`gossipsa events`: what the gateways of the mesh report, in one stream."""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Iterable, Iterator
from functools import partial

import msgspec

from gossipsa.cli.asking import add_config, ask
from gossipsa.cli.event_stream import EventStream
from gossipsa.cli.times import local_time
from gossipsa.plain_text import plain, plain_json
from gossipsa.status import Happening

POLL_S = 1.0
_SHOWN = 50


def add_events(parser: argparse.ArgumentParser) -> None:
    add_config(parser)
    parser.add_argument("--json", action="store_true", help="one JSON object a line: see docs/commands.md")
    parser.add_argument("--follow", "-f", action="store_true", help="go on until interrupted")
    parser.add_argument("--here", action="store_true", help="only what this gateway reports")
    parser.add_argument(
        "--last", type=int, default=_SHOWN, metavar="N", help=f"so many to begin with, default: {_SHOWN}"
    )
    parser.add_argument("--takeover", metavar="ID", help="only what belongs to this takeover")
    parser.set_defaults(command=_events)


def _events(options: argparse.Namespace) -> None:
    stream = EventStream(partial(ask, options.config, "events", **({"alone": True} if options.here else {})))
    shown, answers = stream.more()
    gaps = tuple(answers.gaps())
    _print_gaps(gaps)
    _print(shown[-options.last :] if options.last > 0 else [], options)
    while options.follow:
        sys.stdout.flush()
        time.sleep(POLL_S)
        shown, answers = stream.more()
        before, gaps = gaps, tuple(answers.gaps())
        _print_gaps(line for line in gaps if line not in before)
        _print(shown, options)


def _print_gaps(lines: Iterable[str]) -> None:
    for line in lines:
        print(line, file=sys.stderr)


def _print(events: Iterable[tuple[float, Happening]], options: argparse.Namespace) -> None:
    for unix_s, event in events:
        if options.takeover is None or event.takeover == options.takeover:
            print(_as_json(unix_s, event) if options.json else plain(" ".join(_as_text(unix_s, event))))


def _as_json(unix_s: float, event: Happening) -> str:
    fields = msgspec.structs.asdict(event)
    del fields["ago_s"]
    return plain_json(msgspec.json.encode({"time": round(unix_s, 3), **fields}).decode())


def _as_text(unix_s: float, event: Happening) -> Iterator[str]:
    """The name of the event comes third, whatever else there is: for `grep` and `awk`."""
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
        yield f"({event.detail})"
