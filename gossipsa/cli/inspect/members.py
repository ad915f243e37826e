"""`gossipsa members`: the gateways of the mesh."""

import argparse
import sys
from typing import Any

import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, print_json
from gossipsa.cli.common.mesh_answers import MeshAnswers
from gossipsa.cli.common.text_table import print_table
from gossipsa.cli.inspect.status_view import milliseconds, state_of
from gossipsa.status import GatewayStatus, MemberStatus

_REMARKS = {
    "this one": "this gateway",
    "older release": "older version",
    "no datagrams to it": "UDP to it blocked",
    "no datagrams from it": "UDP from it blocked",
    "no stream": "TCP blocked",
}
"""Wording for the table. The keys are values of `--json`, and must not change."""


def add_members(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "STATE is alive, suspect (not answering, but not yet declared dead), failed (declared dead) or left "
        "(stopped in an orderly way). RTT is the round-trip time from this gateway. A dash marks a value "
        "that is unknown, such as the client count of a gateway that does not answer.",
        examples=[("List the gateways", "sudo gossipsa members")],
    )
    add_config(parser)
    add_json(parser)
    parser.set_defaults(command=_members)


def _members(options: argparse.Namespace) -> None:
    answers = msgspec.convert(ask(options.config, "members"), MeshAnswers)
    own = msgspec.convert(next(iter(answers.answers.values())), GatewayStatus)
    members = [_own_line(own), *(_line(member, answers) for member in own.members)]
    members.sort(key=lambda member: str(member["name"]))
    if options.json:
        print_json({"gateway": own.name, "mesh": own.identity.mesh, "members": members})
        return
    rows = [
        (
            member["name"],
            member["state"],
            member["address"],
            milliseconds(member["round_trip_ms"]),
            member["version"],
            member["clients"],
            member["site"],
            member["zone"],
            ", ".join(_REMARKS.get(remark, remark) for remark in member["remarks"]),
        )
        for member in members
    ]
    headings = ("NAME", "STATE", "ADDRESS", "RTT", "VERSION", "CLIENTS", "SITE", "ZONE", "NOTES")
    print_table(headings, rows, right="CLIENTS,RTT")
    for line in answers.gaps():
        print(line, file=sys.stderr)


def _own_line(own: GatewayStatus) -> dict[str, Any]:
    return {
        "name": own.name,
        "state": "alive",
        "remarks": [
            "this one",
            *(["draining"] if own.draining else []),
            *(["charon down"] if own.ike_daemon_down else []),
            *(["failed check"] if any(each.has_failed for each in own.tracked) else []),
        ],
        "address": own.address,
        "round_trip_ms": None,
        "version": own.version,
        "clients": own.served,
        "site": own.identity.site,
        "zone": own.identity.zone,
        "boot": own.boot,
    }


def _line(member: MemberStatus, answers: MeshAnswers) -> dict[str, Any]:
    said = answers.answers.get(member.name)
    other = msgspec.convert(said, GatewayStatus) if said is not None else None
    state, *remarks = state_of(member)
    return {
        "name": member.name,
        "state": state,
        "remarks": remarks,
        "address": member.address,
        "round_trip_ms": member.round_trip_ms if member.round_trip_ms is not None else member.estimate_ms,
        "version": other.version if other is not None else None,
        "clients": other.served if other is not None else None,
        "site": member.site,
        "zone": member.zone,
        "boot": member.boot,
    }
