"""`gossipsa clients`: the clients that this gateway owns, or is a replica for."""

import argparse
import sys
from collections.abc import Iterator, Sequence
from typing import Any

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, print_json
from gossipsa.cli.common.text_table import print_table
from gossipsa.cli.inspect.status import is_like
from gossipsa.core.model.ineligible_reasons import summarise
from gossipsa.plain_text import plain
from gossipsa.status import ClientStatus

_OWNER = "owner"
"""The value of `ClientStatus.nat` for a client whose NAT may block a redirect."""


def add_clients(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "OWNER is the gateway that serves a client now, and REPLICAS are the standbys that hold a copy of "
        "its state. A client is PROTECTED if it would fail over, without reconnecting, if its owner failed "
        "now. To find a client anywhere in the mesh, use `gossipsa explain`.",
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
    answer = ask(options.config, "status")
    chosen = [client for client in answer["clients"] if _is_wanted(client, options)]
    if options.json:
        print_json({"gateway": answer["name"], "clients": chosen})
        return
    clients = msgspec.convert(chosen, tuple[ClientStatus, ...])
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
    rows = [
        (
            _name(client),
            ", ".join(client.virtual_addresses),
            client.remote,
            client.owner,
            ", ".join(client.replicas),
            _protected(client),
        )
        for client in clients
    ]
    print_table(("CLIENT", "VIRTUAL IP", "REMOTE ADDRESS", "OWNER", "REPLICAS", "PROTECTED"), rows)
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


def _protected(client: ClientStatus) -> str:
    if client.redirect_unproven:
        return "only if it follows a redirect"
    if client.unprotected_because:
        return f"no ({client.unprotected_because.partition(':')[0]})"
    return {True: "yes", False: "no", None: ""}[client.movable]


def _is_wanted(client: dict[str, Any], options: argparse.Namespace) -> bool:
    if client["role"] != _OWNER and not options.copies:
        return False
    is_refused = client.get("movable") is False and (
        client.get("refusals") or client.get("unprotected_because")
    )
    if options.cannot_be_moved and not is_refused:
        return False
    return not options.text or is_like(client, options.text)
