"""`gossipsa rehearse`: what would become of a gateway's clients if it died now."""

from __future__ import annotations

import argparse

import msgspec

from gossipsa.cli.asking import add_config, add_json, ask, print_json
from gossipsa.cli.text_table import table, warning
from gossipsa.plain_text import plain
from gossipsa.replication.obstacles import Obstacle
from gossipsa.status import Rehearsal

_NO_COPY = "no-copy"


def add_rehearse(parser: argparse.ArgumentParser) -> None:
    add_config(parser)
    add_json(parser)
    parser.add_argument("gateway", nargs="?", metavar="GATEWAY", help="default: this one")
    parser.add_argument(
        "--for-real",
        metavar="CLIENT",
        help="move this client of this gateway to its taker, and back: a name or address as for `explain`",
    )
    parser.set_defaults(command=_rehearse)


def _rehearse(options: argparse.Namespace) -> None:
    if options.for_real is not None:
        from gossipsa.cli.real_rehearsal import there_and_back  # noqa: PLC0415

        moved = there_and_back(options.config, options.for_real, quiet=options.json)
        if options.json:
            print_json(moved)
        return
    about = {"about": options.gateway} if options.gateway else {}
    answer = ask(options.config, "rehearse", **about)
    if options.json:
        print_json(answer)
        return
    rehearsal = msgspec.convert(answer, Rehearsal)
    name = plain(rehearsal.gateway)
    if rehearsal.by != rehearsal.gateway and not rehearsal.clients:
        print(warning(f"{name} does not answer, and {rehearsal.by} has no copies of clients of it"))
        return
    if rehearsal.obstacle:
        print(warning(f"no client of {name} can fail over: {plain(rehearsal.obstacle)}"))
    carried, left = sum(rehearsal.carried.values()), sum(rehearsal.left.values())
    print(f"if {name} died now: {carried} of its {rehearsal.clients} clients would be carried, {left} not")
    if rehearsal.by != rehearsal.gateway:
        print(
            warning(
                f"{name} does not answer: {rehearsal.by} says so by the copies it has, which may not be all"
            )
        )
    if rehearsal.carried:
        by_count = sorted(rehearsal.carried.items(), key=lambda item: (-item[1], item[0]))
        for line in table(("carried to", "clients"), by_count, right="clients"):
            print(line)
    if rehearsal.left:
        rows = [(count, why_left(reason)) for reason, count in rehearsal.left.items()]
        for line in table(("not carried", "because"), rows, right="not carried"):
            print(line)


def why_left(reason: str) -> str:
    """A reason in words."""
    if reason == _NO_COPY:
        return "no living gateway has a copy that can be used, or not yet"
    return f"{reason}: clients {Obstacle.of(reason).summary}"
