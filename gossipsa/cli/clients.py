"""`gossipsa clients`: the clients that this gateway serves, or has copies of."""

from __future__ import annotations

import argparse
import sys
from typing import Any

import msgspec

from gossipsa.cli.asking import add_config, add_json, ask, print_json
from gossipsa.cli.status import is_like
from gossipsa.cli.status_view import refusals_table
from gossipsa.cli.text_table import heading, table
from gossipsa.replication.obstacles import summarise
from gossipsa.status import ClientStatus

_OWNER = "owner"
_CLOSED = "closed"
"""Of `ClientStatus.nat`."""


def add_clients(parser: argparse.ArgumentParser) -> None:
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "text", nargs="?", default="", metavar="TEXT", help="only those with this in a name or an address"
    )
    parser.add_argument("--copies", action="store_true", help="also those whose copies are kept here")
    parser.add_argument(
        "--cannot-be-moved",
        action="store_true",
        help="only those that no gateway could take over if this one died, and why",
    )
    parser.set_defaults(command=_clients)


def _clients(options: argparse.Namespace) -> None:
    answer = ask(options.config, "status")
    chosen = [client for client in answer["clients"] if _is_wanted(client, options)]
    if options.json:
        print_json({"gateway": answer["name"], "clients": chosen})
        return
    clients = msgspec.convert(chosen, tuple[ClientStatus, ...])
    if options.cannot_be_moved:
        refused = tuple(client for client in clients if client.refusals)
        for line in refusals_table(refused):
            print(line)
        others = [
            (_name(client), client.remote, client.unprotected_because)
            for client in clients
            if client.unprotected_because and client.unprotected_because not in client.refusals.values()
        ]
        if others:
            print(heading("unprotected"))
            for line in table(("client", "outside", "because"), others):
                print(line)
        # A daemon of an earlier release gives no reason.
        behind = [client for client in clients if client.nat == _CLOSED and not client.unprotected_because]
        if behind:
            print(heading("perhaps not, by a NAT that may keep others out: docs/behind-nat.md"))
            for line in table(("client", "outside"), [(_name(each), each.remote) for each in behind]):
                print(line)
        immovable = answer.get("immovable", {})
        if immovable:
            print(summarise(immovable), file=sys.stderr)
        return
    rows = [
        (
            _name(client),
            ", ".join(client.virtual_addresses),
            client.remote,
            client.owner,
            ", ".join(client.replicas),
            _movable(client),
        )
        for client in clients
    ]
    for line in table(("client", "address", "outside", "served by", "copies at", "movable"), rows):
        print(line)


def _name(client: ClientStatus) -> str:
    return client.identity or client.client[:12]


def _movable(client: ClientStatus) -> str:
    if client.movable and client.nat == _CLOSED:
        return "yes, if its NAT lets others in"
    if client.unprotected_because:
        return f"no ({client.unprotected_because.partition(':')[0]})"
    return {True: "yes", False: "no", None: ""}[client.movable]


def _is_wanted(client: dict[str, Any], options: argparse.Namespace) -> bool:
    if client["role"] != _OWNER and not options.copies:
        return False
    is_refused = client.get("movable") is False and (
        client.get("refusals") or client.get("unprotected_because")
    )
    if options.cannot_be_moved and not is_refused and client.get("nat") != _CLOSED:
        return False
    return not options.text or is_like(client, options.text)
