"""`gossipsa addresses`: lists, moves and pins service addresses."""

import argparse
from contextlib import suppress
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, ask_summary, print_json
from gossipsa.cli.common.text_table import print_table
from gossipsa.cli.operate.address_move import await_copies, fetch, move, seen_by_holder, take
from gossipsa.config_files.spellings import host_address
from gossipsa.errors import GossipsaError
from gossipsa.plain_text import plain, plural
from gossipsa.status import AddressStatus, MemberStatus, SteeringStatus
lazy from gossipsa.cli.operate.address_boot import take_free_addresses
lazy from gossipsa.daemon.config import load_configuration

_ACTIONS = ("list", "rehearse", "move", "pin", "unpin", "boot")
_MINUTE_S, _HOUR_S, _DAY_S = 60, 3_600, 86_400
_REASONS = {"home": "home gateway", "taken": "failover", "passed": "switchover", "found": "found at startup"}
"""The table's wording for `AddressStatus.reason`."""


class _Known(msgspec.Struct):
    """The fields of the daemon's status that this command uses."""

    name: str
    addresses: tuple[AddressStatus, ...] = ()
    members: tuple[MemberStatus, ...] = ()
    steering: SteeringStatus | None = None

    def is_live(self, gateway: str) -> bool:
        live = (member.name for member in self.members if member.state in ("alive", "suspect"))
        return gateway == self.name or gateway in live


def add_addresses(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "A service address is a floating IP, as in VRRP. It moves to another gateway together with the "
        "clients that connect to it. Run `rehearse`, `move`, `pin` and `unpin` on the gateway that holds the "
        "address. `rehearse` and `move` also work on the gateway that --to names.",
        "`list` shows each service address, the gateway that holds it, and its standbys.",
        "`rehearse` shows what a move would do. `move` moves the address and its clients to another gateway.",
        "`pin` keeps the address on this gateway, even during a drain or a failback. `unpin` undoes that. "
        "A failure, a failed check or a shutdown still moves the address, and ends the pin.",
        "`boot` works without the daemon: it adds this gateway's own addresses, unless another gateway "
        "answers on them. gossipsa-addresses.service runs it when the host starts.",
        examples=[
            ("Show which gateway holds each address", "sudo gossipsa addresses"),
            ("Show what a move would do", "sudo gossipsa addresses rehearse 192.0.2.100"),
            ("Move an address and its clients", "sudo gossipsa addresses move 192.0.2.100 --to gw2"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "action",
        nargs="?",
        choices=_ACTIONS,
        default="list",
        help="what to do (default: list)",
    )
    parser.add_argument("address", nargs="?", metavar="ADDRESS", help="a service address")
    parser.add_argument(
        "--to",
        metavar="GATEWAY",
        default="",
        help="the gateway to move the address to (default: its first standby)",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="move the address even if some clients would have to reconnect; on a standby, take over "
        "an address whose holder is not up",
    )
    parser.set_defaults(command=_addresses)


def _addresses(options: argparse.Namespace) -> None:
    if options.action == "boot":
        take_free_addresses(load_configuration(options.config))
        return
    known = _ask(options.config)
    if options.action == "list":
        _list(known, as_json=options.json)
        return
    if options.address is None:
        raise GossipsaError(
            f"`addresses {options.action}` needs a service address. `gossipsa addresses` lists them"
        )
    is_takeover = options.action == "move" and options.force and options.to in ("", known.name)
    status = _find(known, options.address)
    if is_takeover and not known.is_live(status.holder):
        take(options.config, status, known.name)
        return
    is_to_here = options.action in ("move", "rehearse") and options.to == known.name
    if is_to_here and status.holder == known.name:
        print(f"{known.name} already holds {status.address}.")
        return
    status = _holders_view(options, known, is_to_here=is_to_here)
    if options.action in ("pin", "unpin"):
        ask(options.config, "address", address=status.address, action=options.action)
        if options.action == "pin":
            print(
                f"Pinned {status.address} to {known.name}, so no drain or failback moves it. A failure, a "
                "failed check or a shutdown still does, and ends the pin."
            )
        else:
            print(f"Unpinned {status.address}. A drain or a failback can move it again.")
        return
    to = options.to or next(iter(status.takers), "")
    _require_standby(status, to)
    if to in status.incomplete and not options.force:
        raise GossipsaError(
            f"{to} cannot place all of the group {status.address} ({status.incomplete[to]}). Repair that, or "
            "use --force to move the rest"
        )
    if not options.force:
        status = await_copies(
            lambda: _holders_view(options, _ask(options.config), is_to_here=is_to_here), status, to
        )
    clients = status.clients or 0
    lost = clients - status.kept.get(to, 0)
    moves = options.action == "move" and (options.force or not lost)
    what = f"Moving {status.address}" if moves else f"{status.address} would move"
    print(f"{what} to {to} with {clients - lost} of its {plural(clients, 'client')}.", flush=True)
    if lost:
        print(
            f"{plural(lost, 'client has', 'clients have')} no usable copy on {to}. "
            "`gossipsa explain CLIENT` gives the reason."
        )
    if options.action == "rehearse":
        return
    if not moves:
        raise GossipsaError(
            f"{status.address} was not moved, because {plural(lost, 'client')} would have to reconnect. If "
            "many have just connected or moved, try again in a minute. Use --force to move it anyway"
        )
    (fetch if is_to_here else move)(options.config, status, to)


def _holders_view(options: argparse.Namespace, known: _Known, *, is_to_here: bool) -> AddressStatus:
    status = _find(known, options.address)
    if is_to_here and known.is_live(status.holder):
        return seen_by_holder(options.config, status)
    _require_holder(known, status)
    return status


def _ask(config: Path) -> _Known:
    return msgspec.convert(ask_summary(config), _Known)


def _find(known: _Known, address: str) -> AddressStatus:
    with suppress(ValueError):
        address = str(host_address(address))
    status = next((each for each in known.addresses if address in (each.address, *each.members)), None)
    if status is None:
        raise GossipsaError(f"{plain(address)} is not a service address. `gossipsa addresses` lists them")
    return status


def _require_holder(known: _Known, status: AddressStatus) -> None:
    address, holder = status.address, status.holder
    if not known.is_live(holder):
        what = (
            f"{address} was last held by {holder}, which is not up"
            if holder
            else f"no gateway holds {address}"
        )
        raise GossipsaError(
            f"{what}. `gossipsa doctor` shows the cause. If no host has the address any more, run "
            f"`gossipsa addresses move {address} --force` on the gateway that should take it over"
        )
    if holder != known.name:
        raise GossipsaError(f"{address} is held by {holder}. Run this command on that gateway")


def _list(known: _Known, *, as_json: bool) -> None:
    if as_json:
        print_json(known.addresses)
        return
    if not known.addresses:
        print("No service addresses are configured. See docs/service-addresses.md.")
        return
    rows = [
        (
            each.address,
            " and ".join((each.holder, *each.others)) or "none",
            None if each.since_s is None else _duration(each.since_s),
            _REASONS.get(each.reason, each.reason) + (", pinned" if each.pinned else ""),
            each.home,
            ", ".join(each.takers) or "none",
            each.clients,
        )
        for each in known.addresses
    ]
    headings = ("ADDRESS", "HELD BY", "HELD FOR", "REASON", "HOME", "STANDBYS", "CLIENTS")
    print_table(headings, rows, right="CLIENTS")
    if known.steering is not None:
        print(f"Clients connect to the public address {known.steering.text}.")
    for each in known.addresses:
        if each.members:
            print(f"{each.address} moves together with {', '.join(each.members)}.")
        for name, why in each.incomplete.items():
            print(f"{name} cannot place all of the group {each.address} ({why}).")


def _require_standby(status: AddressStatus, to: str) -> None:
    if not status.takers:
        raise GossipsaError(
            f"{status.address} has no standby. Another gateway must be alive, not draining, and list the "
            "address in `addresses.takes`"
        )
    if to not in status.takers:
        raise GossipsaError(
            f"{to} is not a standby for {status.address}. Choose from: {', '.join(status.takers)}"
        )


def _duration(seconds: int) -> str:
    for unit_s, unit in ((_DAY_S, "d"), (_HOUR_S, "h"), (_MINUTE_S, "min")):
        if seconds >= 2 * unit_s:
            return f"{seconds // unit_s} {unit}"
    return f"{seconds} s"
