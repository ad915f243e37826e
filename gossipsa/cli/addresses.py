"""`gossipsa addresses`: who holds each service address, and moving one by plan."""

from __future__ import annotations

import argparse
import time
from pathlib import Path

import msgspec

from gossipsa.addresses.status import AddressStatus
from gossipsa.cli.asking import add_config, add_json, ask, ask_summary, print_json
from gossipsa.cli.text_table import table
from gossipsa.errors import GossipsaError

_ACTIONS = ("list", "rehearse", "move", "pin", "unpin", "boot")
_POLL_S = 0.2
_TIMEOUT_S = 10.0
_MINUTE_S, _HOUR_S, _DAY_S = 60, 3_600, 86_400


class _Known(msgspec.Struct):
    """What of a status is of interest."""

    name: str
    addresses: tuple[AddressStatus, ...] = ()


def add_addresses(parser: argparse.ArgumentParser) -> None:
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "action",
        nargs="?",
        choices=_ACTIONS,
        default="list",
        help="rehearse: say what a move would do; move: to another gateway, with its clients; pin: keep it "
        "where it is until that gateway dies; unpin: undo that; boot: take "
        "those that belong here and at which nobody answers, without the daemon. Default: list",
    )
    parser.add_argument("address", nargs="?", metavar="ADDRESS", help="one that this gateway holds")
    parser.add_argument("--to", metavar="GATEWAY", default="", help="of a move; default: the first taker")
    parser.add_argument("--force", action="store_true", help="also if clients would be lost")
    parser.set_defaults(command=_addresses)


def _addresses(options: argparse.Namespace) -> None:
    if options.action == "boot":
        from gossipsa.cli.address_boot import take_free_addresses  # noqa: PLC0415
        from gossipsa.config import load_configuration  # noqa: PLC0415

        take_free_addresses(load_configuration(options.config))
        return
    known = _ask(options.config)
    if options.action == "list":
        _list(known, as_json=options.json)
        return
    if options.address is None:
        raise GossipsaError(f"{options.action} which address?")
    status = _find(known, options.address)
    if options.action in ("pin", "unpin"):
        ask(options.config, "address", address=status.address, action=options.action)
        stays = "stays here until this gateway dies" if options.action == "pin" else "may move by plan"
        print(f"{status.address} {stays}")
        return
    to = options.to or next(iter(status.takers), "")
    lost = _say_what_would_happen(status, to)
    if options.action == "rehearse":
        return
    if lost and not options.force:
        raise GossipsaError(f"not moved: {lost} clients would have to connect anew; --force moves it anyway")
    ask(options.config, "address", address=status.address, action="move", to=to)
    _wait_until_held(options.config, status.address, to)


def _ask(config: Path) -> _Known:
    return msgspec.convert(ask_summary(config), _Known)


def _find(known: _Known, address: str) -> AddressStatus:
    status = next((each for each in known.addresses if each.address == address), None)
    if status is None:
        raise GossipsaError(f"{address} is no service address: `gossipsa addresses` lists them")
    if status.holder != known.name:
        raise GossipsaError(f"{address} is held by {status.holder or 'nobody'}: ask there")
    return status


def _list(known: _Known, *, as_json: bool) -> None:
    if as_json:
        print_json(known.addresses)
        return
    if not known.addresses:
        print("there are no service addresses: [addresses] of the configuration has them")
        return
    rows = [
        (
            each.address,
            " and ".join((each.holder, *each.others)) or "nobody",
            "" if each.since_s is None else _duration(each.since_s),
            f"{each.reason}, pinned" if each.pinned else each.reason,
            each.home,
            ", ".join(each.takers) or "nobody",
            "" if each.clients is None else each.clients,
        )
        for each in known.addresses
    ]
    headings = ("ADDRESS", "HELD BY", "FOR", "WHY", "HOME", "NEXT", "CLIENTS")
    print("\n".join(table(headings, rows, right="CLIENTS")))


def _say_what_would_happen(status: AddressStatus, to: str) -> int:
    """Returns how many clients a move would lose."""
    if to not in status.takers:
        takers = ", ".join(status.takers) or "nobody"
        raise GossipsaError(f"{to or 'nobody'} cannot take {status.address}: {takers} can")
    clients = status.clients or 0
    lost = clients - status.kept.get(to, 0)
    print(f"{status.address} would go to {to} with {clients - lost} of {clients} clients")
    if lost:
        print(f"{lost} clients have no copy there that can be used: `gossipsa status --all` says why")
    return lost


def _wait_until_held(config: Path, address: str, to: str) -> None:
    deadline_s = time.monotonic() + _TIMEOUT_S
    while time.monotonic() < deadline_s:
        time.sleep(_POLL_S)
        status = next(each for each in _ask(config).addresses if each.address == address)
        if status.holder == to:
            print(f"{address} is at {to}")
            return
    raise GossipsaError(f"{to} has not taken {address} after {_TIMEOUT_S:g} s: its log says why")


def _duration(seconds: int) -> str:
    for unit_s, unit in ((_DAY_S, "d"), (_HOUR_S, "h"), (_MINUTE_S, "min")):
        if seconds >= 2 * unit_s:
            return f"{seconds // unit_s} {unit}"
    return f"{seconds} s"
