"""`gossipsa explain`: one client's owner, standbys and history."""

import argparse
import sys
from collections.abc import Iterable, Iterator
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
from gossipsa.cli.inspect.sessions import search_sessions, session_particulars
from gossipsa.daemon.admin.session_list import LoggedSession, SessionSearch
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural
from gossipsa.status import TrackedConnection

_PAST_SHOWN = 3


class ClientUnknownError(GossipsaError):
    """None of the queried gateways knows the client."""


def add_explain(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Searches the whole mesh and its session log, so you can run it on any gateway. The exit status is 1 "
        "if no gateway knows the client.",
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
    log = search_sessions(options.config, SessionSearch(about=options.client, limit=len(found) + _PAST_SHOWN))
    if options.json:
        gateways = {"silent": answers.silent, "older": (), "asked": [*answers.answers]}
        print_json({"clients": found, "log": log, **gateways})
    else:
        if log.more:
            print("`gossipsa sessions` lists earlier sessions.\n")
        sessions = {each.client: each for each in log.sessions}
        # Ended sessions come first, so that they do not push the current one off the screen.
        ordered = sorted(found, key=lambda each: bool(each.owner))
        known = ["\n".join(_describe(each, sessions.pop(each.client, None))) for each in ordered]
        if blocks := [*("\n".join(_describe_past(each)) for each in sessions.values()), *known]:
            print(*blocks, sep="\n\n")
        for line in answers.gaps():
            print(line, file=sys.stderr)
        members = ask_summary(options.config)["members"]
        if absent := sorted(each["name"] for each in members if each["state"] == "failed"):
            print(warning(f"not asked, because down or cut off: {', '.join(absent)}"), file=sys.stderr)
        for name in sorted(log.gaps.keys() & answers.answers.keys()):
            print(warning(f"sessions of {name} may be missing: {log.gaps[name]}"), file=sys.stderr)
    if not (found or log.sessions):
        raise ClientUnknownError(
            f"no current or recent client matches '{plain(options.client)}' "
            f"({plural(len(answers.answers), 'gateway')} answered). To search for a part of a name, run "
            "`gossipsa clients TEXT` on each gateway"
        )


def _describe_past(session: LoggedSession) -> Iterator[str]:
    """A session that only the log knows."""
    yield f"{plain(session.identity)} {'is connected' if session.state == 'current' else 'was connected'}"
    rows = ("Virtual IP", ", ".join(session.virtual_ips)), ("Connection", session.connection)
    yield from _labelled((*rows, ("Client ID", session.client), *session_particulars(session)))


def _labelled(rows: Iterable[tuple[str, str]]) -> Iterator[str]:
    return (f"  {label + ':':<15} {plain(text)}" for label, text in rows if text)


def _describe(client: FoundClient, session: LoggedSession | None) -> Iterator[str]:
    if client.status is None and session is not None:
        yield from _describe_past(session)
    else:
        yield plain(headline(client))
        yield from _labelled((*particulars(client), *(session_particulars(session) if session else ())))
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
