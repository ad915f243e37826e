"""`gossipsa history`: the failovers and planned moves of the whole mesh."""

import argparse

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, print_json
from gossipsa.cli.common.outcomes import count_lost
from gossipsa.cli.common.text_table import print_table
from gossipsa.cli.common.times import add_since, local_time
from gossipsa.daemon.features.history.entries import FailoverHistory
from gossipsa.status import Failover

_HEADINGS = ("TIME", "KIND", "FROM", "TO", "ADDRESSES", "MOVED", "LOST", "DURATION", "CAUSE")


def add_history(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "One line for each failover or planned move in the mesh, oldest first. Every gateway keeps the "
        "history on disk. docs/monitoring.md explains the columns.",
        examples=[("Show what happened last night", "sudo gossipsa history --since 18:00")],
    )
    add_config(parser)
    add_json(parser)
    add_since(parser)
    parser.set_defaults(command=_history)


def _history(options: argparse.Namespace) -> None:
    entries = msgspec.convert(ask(options.config, "history"), FailoverHistory).entries
    if options.since is not None:
        entries = tuple(each for each in entries if each.time + each.duration_s >= options.since)
    if options.json:
        print_json(FailoverHistory(entries))
    elif entries:
        print_table(_HEADINGS, map(_row, entries), right="MOVED,LOST,DURATION")
    else:
        print(f"No failover or move is recorded{'' if options.since is None else ' in that time'}.")


def _row(entry: Failover) -> tuple[object, ...]:
    return (
        local_time(entry.time),
        "planned" if entry.planned else "failover",
        entry.gateway,
        ", ".join(entry.to),
        ", ".join(entry.addresses),
        f"{entry.moved} ({entry.unconfirmed} unconfirmed)" if entry.unconfirmed else entry.moved,
        count_lost(entry),
        f"{entry.duration_s:.1f} s",
        entry.cause,
    )
