"""`gossipsa rehearse`: predicts what would happen to a gateway's clients if it failed now."""

import argparse
from collections.abc import Iterable
from pathlib import Path

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, print_json
from gossipsa.cli.common.outcomes import describe_stop, unchecked_lines
from gossipsa.cli.common.text_table import print_table, warning
from gossipsa.cli.operate.verify import render
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.plain_text import plain, plural
from gossipsa.status import GatewayStatus, Rehearsal
lazy from gossipsa.cli.operate.real_rehearsal import there_and_back

_NO_COPY = "no-copy"


def add_rehearse(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Shows how many clients each standby would take over, and why the others would have to reconnect. "
        "Without --for-real, nothing is moved and no test traffic is sent. For a routine test of failover, "
        "use `gossipsa verify`.",
        examples=[
            ("Predict a failure of this gateway", "sudo gossipsa rehearse"),
            ("Predict a failure of another gateway", "sudo gossipsa rehearse gw2"),
            (
                "Move one client to its standby and back",
                "sudo gossipsa rehearse --for-real alice@example.org",
            ),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "gateway",
        nargs="?",
        metavar="GATEWAY",
        help="the gateway whose failure is predicted (default: this gateway)",
    )
    parser.add_argument(
        "--for-real",
        metavar="CLIENT",
        help="really move one client of this gateway to its standby and back; CLIENT is a name or address, "
        "as for `explain`",
    )
    parser.set_defaults(command=_rehearse)


def _rehearse(options: argparse.Namespace) -> None:
    if options.for_real is not None:
        result = there_and_back(options.config, options.for_real, quiet=options.json)
        if options.json:
            print_json(result)
        return
    about = {"about": options.gateway} if options.gateway else {}
    answer = ask(options.config, "rehearse", **about)
    rehearsal = msgspec.convert(answer, Rehearsal)
    armed = _armed(options.config, rehearsal) if rehearsal.carried else {}
    if options.json:
        print_json({**answer, "armed": armed})
        return
    name = plain(rehearsal.gateway)
    if rehearsal.obstacle:
        print(warning(f"no client of {name} can fail over: {plain(rehearsal.obstacle)}"))
        if rehearsal.by != rehearsal.gateway:
            return
    if rehearsal.by != rehearsal.gateway and not rehearsal.clients:
        print(warning(f"{name} does not answer, and {rehearsal.by} is not a replica for any of its clients"))
        return
    moved, left = sum(rehearsal.carried.values()), sum(rehearsal.left.values())
    narrowed = rehearsal.left.get(IneligibleReason.NARROWED, 0)
    left -= narrowed
    faults = rehearsal.stop.faults if rehearsal.stop else ()
    if rehearsal.clients:
        print(
            f"If {name} failed now, {moved} of its {plural(rehearsal.clients, 'client')} would fail over"
            + (" to a gateway with a fault" if faults and moved else "")
            + (f", {narrowed} would fail over but lose networks" if narrowed else "")
            + (f" and {left} would have to reconnect." if left else ".")
        )
    elif not rehearsal.obstacle:
        print(f"{name} has no clients, so there is nothing to fail over.")
        for owner in (each for each in _statuses(options.config) if each.served):
            print(f"{owner.name} has {plural(owner.served, 'client')}: see `gossipsa rehearse {owner.name}`.")
    if rehearsal.site and rehearsal.clients:
        lost = rehearsal.lost_with_site
        print(
            f"If its whole site {plain(rehearsal.site)} failed, {rehearsal.clients - lost} would fail over"
            + (f" and {lost} would have to reconnect." if lost else ".")
        )
    _print_stop(rehearsal)
    if rehearsal.by != rehearsal.gateway:
        print(
            warning(
                f"{name} does not answer, so only clients that have a replica on {rehearsal.by} are counted"
            )
        )
    if rehearsal.carried:
        print()
        by_count = sorted(rehearsal.carried.items(), key=lambda item: (-item[1], item[0]))
        headings = ("NEW OWNER", "CLIENTS", "ARMED")[: 3 if armed else 2]
        standbys = [(standby, count, armed.get(standby))[: len(headings)] for standby, count in by_count]
        print_table(headings, standbys, right="CLIENTS,ARMED")
    if rehearsal.left:
        print()
        rows = [(count, why_left(reason)) for reason, count in rehearsal.left.items()]
        print_table(("UNPROTECTED", "REASON"), rows, right="UNPROTECTED")
        print(f"\nRun `gossipsa clients --unprotected` on {name} to list the unprotected clients.")
    if rehearsal.drills:
        print("", *render(rehearsal.drills, with_age=True), sep="\n")
    elif rehearsal.carried:
        print("\nThis is a prediction. `gossipsa verify` tests the standbys with traffic.")


def _print_stop(rehearsal: Rehearsal) -> None:
    if rehearsal.unproven:
        print(f"For {rehearsal.unproven} of them, that needs a redirect which they are not known to follow.")
    if (stop := rehearsal.stop) is not None:
        if not stop.obstacle and (stranded := [each for each, to in stop.addresses.items() if not to]):
            print(warning(f"no standby would take over {', '.join(stranded)}"))
        print(f"A reboot or a stop of strongSwan is {describe_stop(stop)}.")
        if not rehearsal.drills:
            for line in unchecked_lines(stop):
                print(line)


def _armed(config: Path, rehearsal: Rehearsal) -> dict[str, int]:
    """For how many of the gateway's clients each new owner is armed. Only the standby itself knows."""
    return {
        status.name: count
        for status in _statuses(config)
        if status.name in rehearsal.carried and (count := status.armed.get(rehearsal.gateway))
    }


def _statuses(config: Path) -> Iterable[GatewayStatus]:
    return msgspec.convert(ask(config, "members")["answers"], dict[str, GatewayStatus]).values()


def why_left(reason: str) -> str:
    """The explanation of a reason in `Rehearsal.left`."""
    if reason == _NO_COPY:
        return "no-copy: no gateway that could take them over has a usable copy of their state"
    return f"{reason}: clients {IneligibleReason.of(reason).summary}"
