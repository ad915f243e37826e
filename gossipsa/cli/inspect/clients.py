"""`gossipsa clients`: the clients that this gateway owns, or is a replica for."""

import argparse
import re
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask_status, print_json
from gossipsa.cli.common.text_table import print_table
from gossipsa.cli.common.times import duration, now_s
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.core.model.ineligible_reasons import summarise
from gossipsa.plain_text import plain
from gossipsa.status import ClientStatus

_NUMBER = re.compile(r"[0-9]+")


def add_clients(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "OWNER is the gateway that serves a client now, and REPLICAS are the standbys that hold a copy of "
        "its state. A client is PROTECTED if it would fail over, without reconnecting, if its owner failed "
        "now. AGE is the time since its login. IN and OUT are the bytes that the owner has received and sent "
        "with its current CHILD_SAs, so a rekey or a move resets them. To find a client anywhere in the "
        "mesh, use `gossipsa explain`.",
        examples=[
            ("List the clients of this gateway", "sudo gossipsa clients"),
            ("Search by a part of an identity or address", "sudo gossipsa clients alice"),
            ("List the unprotected clients, with the reasons", "sudo gossipsa clients --unprotected"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "text",
        nargs="?",
        default="",
        metavar="TEXT",
        help="list only clients whose identity, address, connection name, ID or SPI contains TEXT",
    )
    parser.add_argument(
        "--copies",
        action="store_true",
        help="also list other gateways' clients for which this gateway is a replica",
    )
    parser.add_argument(
        "--unprotected",
        "--cannot-be-moved",
        dest="cannot_be_moved",
        action="store_true",
        help="list only unprotected clients, which would not fail over, with the reasons",
    )
    parser.set_defaults(command=_clients)


def _clients(options: argparse.Namespace) -> None:
    choice = ClientChoice(text=options.text, owned=not options.copies, troubled=options.cannot_be_moved)
    answer = ask_status(options.config, choice)
    listed = filter(choice.includes, msgspec.convert(answer["clients"], tuple[ClientStatus, ...]))
    # A client that one standby refuses can be protected by another.
    clients = sorted((each for each in listed if not (choice.troubled and each.movable)), key=_order)
    if options.json:
        print_json({"gateway": answer["name"], "clients": clients})
        return
    if not clients:
        print(_say_none(answer, options), file=sys.stderr)
    elif options.cannot_be_moved:
        rows = [
            (_name(each), each.remote, each.connection, *why) for each in clients for why in _reasons(each)
        ]
        print_table(("CLIENT", "REMOTE ADDRESS", "CONNECTION", "STANDBY", "REASON"), rows)
        print("docs/troubleshooting.md explains each reason and its remedy.", file=sys.stderr)
    else:
        _list(clients)
    if options.cannot_be_moved and (unprotected := answer.get("immovable")):
        print(summarise(unprotected), file=sys.stderr)


def _list(clients: Sequence[ClientStatus]) -> None:
    now = now_s()
    rows = [
        (
            _name(client),
            client.connection,
            ", ".join(client.virtual_addresses),
            client.remote,
            client.owner,
            ", ".join(client.replicas),
            client.started_s and duration(max(0, now - client.started_s)),
            _amount(client.bytes_in),
            _amount(client.bytes_out),
            _protected(client),
        )
        for client in clients
    ]
    headings = ("CLIENT", "CONNECTION", "VIRTUAL IP", "REMOTE ADDRESS", "OWNER", "REPLICAS")
    print_table((*headings, "AGE", "IN", "OUT", "PROTECTED"), rows, right="AGE,IN,OUT")
    for client in (each for each in clients if each.not_served):
        print(plain(f"Not served: {_name(client)} at {client.remote}: {client.not_served}"))


def _reasons(client: ClientStatus) -> Iterator[tuple[str, str]]:
    """Why a client is unprotected, each reason with the standby to which it applies."""
    yield from client.refusals.items()
    if client.unprotected_because and client.unprotected_because not in client.refusals.values():
        yield "all", client.unprotected_because


def _say_none(status: dict[str, Any], options: argparse.Namespace) -> str:
    """The message in place of an empty table. It must not suggest that every client is protected."""
    matching = f" matching '{plain(options.text)}'" if options.text else ""
    if options.cannot_be_moved:
        obstacle = (status.get("rehearsal") or {}).get("obstacle")
        if obstacle:
            return f"No client of {status['name']} can fail over: {obstacle}"
        return f"{status['name']} reports no unprotected clients{matching}."
    hint = " `gossipsa explain` searches the whole mesh." if options.text else ""
    return f"{status['name']} has no clients{matching}.{hint}"


def _name(client: ClientStatus) -> str:
    return client.identity or client.client[:12]


def _order(client: ClientStatus) -> tuple[str, int, str]:
    """By name, with user9 before user10, and then the oldest session first."""
    name = _NUMBER.sub(lambda number: number[0].zfill(20), _name(client).casefold())
    return name, client.started_s or 0, client.client


def _amount(count: int | None) -> str:
    """A number of bytes, such as `1.5 MB`."""
    if count is None:
        return ""
    power = sum(count >= 999.95 * 1000**each for each in range(5))
    return f"{count / 1000**power:.1f} {'kMGTP'[power - 1]}B" if power else f"{count} B"


def _protected(client: ClientStatus) -> str:
    if client.redirect_unproven:
        return "only if it follows a redirect"
    if client.unprotected_because:
        return f"no ({client.unprotected_because.partition(':')[0]})"
    return {True: "yes", False: "no", None: ""}[client.movable]
