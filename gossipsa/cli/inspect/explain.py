"""`gossipsa explain`: one client's owner, standbys and history."""

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, ask_summary, print_json
from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.text_table import table, warning
from gossipsa.cli.common.times import local_time
from gossipsa.cli.inspect.client_account import headline, particulars, prospects
from gossipsa.cli.inspect.events import phrase
from gossipsa.cli.inspect.found_client import FoundClient, put_together
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural
from gossipsa.status import TrackedConnection


class ClientUnknownError(GossipsaError):
    """None of the queried gateways knows the client."""


def add_explain(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Searches the whole mesh, so you can run it on any gateway. The exit status is 1 if no gateway knows "
        "the client.",
        examples=[
            ("Look up a client by its IKE identity", "sudo gossipsa explain alice@example.org"),
            ("Look up a client by its virtual IP", "sudo gossipsa explain 10.99.0.7"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "client",
        metavar="NAME-OR-ADDRESS",
        help="the client's EAP or IKE identity (or its part before an `@` or a dot), virtual IP, remote "
        "address, client ID or SPI",
    )
    parser.set_defaults(command=_explain)


def find(config: Path, text: str) -> tuple[tuple[FoundClient, ...], MeshAnswers]:
    """The clients that match a name or address, and the gateways' raw answers."""
    answers = msgspec.convert(ask(config, "explain", about=text), MeshAnswers)
    return put_together(answers), answers


def _explain(options: argparse.Namespace) -> None:
    found, answers = find(options.config, options.client)
    if options.json:
        print_json({"clients": found, "silent": answers.silent, "older": (), "asked": [*answers.answers]})
    else:
        # Ended sessions come first, so that they do not push the current one off the screen.
        for index, client in enumerate(sorted(found, key=lambda each: bool(each.owner))):
            if index:
                print()
            for line in _describe(client):
                print(line)
        for line in answers.gaps():
            print(line, file=sys.stderr)
        members = ask_summary(options.config)["members"]
        if absent := sorted(each["name"] for each in members if each["state"] == "failed"):
            print(warning(f"not asked, because down or cut off: {', '.join(absent)}"), file=sys.stderr)
    if not found:
        raise ClientUnknownError(
            f"no current or recent client matches '{plain(options.client)}' "
            f"({plural(len(answers.answers), 'gateway')} answered). To search for a part of a name, run "
            "`gossipsa clients TEXT` on each gateway"
        )


def _describe(client: FoundClient) -> Iterator[str]:
    yield plain(headline(client))
    yield from (f"  {label + ':':<15} {plain(text)}" for label, text in particulars(client))
    for index, remark in enumerate(prospects(client)):
        if not index:
            yield ""
        yield warning(plain(remark.text)) if remark.is_warning else plain(remark.text)
    yield from describe_connections(client)
    if client.history:
        yield ""
        rows = [
            (local_time(event.time), event.own, phrase(event.event, event.gateway), event.detail)
            for event in client.history
        ]
        yield from table(("TIME", "GATEWAY", "EVENT", "DETAIL"), rows)


def describe_connections(client: FoundClient) -> Iterator[str]:
    """How many connections each gateway has, and the oldest of them. Nothing if there are none."""
    by_gateway = client.connections
    shown = by_gateway.get(client.owner) or max(
        by_gateway.values(), key=lambda each: each.count, default=None
    )
    if shown is None or not (shown.count or shown.unreplicated):
        return
    yield ""
    if shown.count:
        counts = (
            f"{by_gateway[name].count if name in by_gateway else 'none'} on {name}"
            for name in sorted(client.roles, key=lambda name: (name != client.owner, name))
        )
        yield plain(f"Replicated connections: {', '.join(counts)}")
        yield from table(
            ("PROTOCOL", "SOURCE", "DESTINATION", "NAT"), [_connection_row(each) for each in shown.oldest]
        )
        if shown.count > len(shown.oldest):
            yield f"and {shown.count - len(shown.oldest)} more"
    if shown.unreplicated:
        yield warning(
            f"{plural(shown.unreplicated, 'connection')} would not survive a failover, because of NAT to a "
            "fixed address or the limit for one client: see docs/client-routes.md"
        )


def _connection_row(connection: TrackedConnection) -> tuple[str, str, str, str]:
    translations = (("from", connection.nat_source), ("to", connection.nat_destination))
    nat = " ".join(f"{word} {address}" for word, address in translations if address)
    return plain(connection.protocol), plain(connection.source), plain(connection.destination), plain(nat)
