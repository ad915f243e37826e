"""`gossipsa status`: this gateway's health summary, its view of the mesh, and its clients."""

import argparse
import sys
from pathlib import Path

import msgspec
from msgspec.structs import replace

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask_status, ask_summary, print_json
from gossipsa.cli.inspect.brief_status import render_brief
from gossipsa.cli.inspect.safe_stop import require_safe_stop
from gossipsa.cli.inspect.status_view import CLIENTS_SHOWN, render_status
from gossipsa.core.inspection.client_choice import ClientChoice
from gossipsa.daemon.health.summary import Health, State, assess
from gossipsa.status import GatewayStatus
lazy from gossipsa.cli.inspect.readiness import require_ready


class StatusReport(GatewayStatus, frozen=True, kw_only=True):
    """What `gossipsa status --json` prints."""

    health: Health
    """The health summary of this gateway. The command computes it."""


def add_status(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The first line is the health summary for this gateway and its clients: healthy, degraded or "
        "critical. The exit status is 0 in all three cases; monitoring reads `health.state` of --json.",
        examples=[
            ("Show the status", "sudo gossipsa status"),
            ("Ask whether a reboot would lose a client", "sudo gossipsa status --safe-to-stop"),
            ("Print everything that the daemon reports, for a script", "sudo gossipsa status --json"),
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "--all",
        action="store_true",
        help="show all tables, every client and why any is unprotected. Without it, a terminal gets a "
        f"summary, and a pipe the tables with the first {CLIENTS_SHOWN} clients",
    )
    parser.add_argument(
        "--client",
        metavar="TEXT",
        help="list only the clients whose identity, ID, SPIs, connection name or address contains TEXT",
    )
    question = parser.add_mutually_exclusive_group()
    question.add_argument(
        "--safe-to-stop",
        action="store_true",
        help="drill and examine the standbys, and print only what a reboot or a stop of strongSwan would "
        "cost now. Fail unless all clients and service addresses would move to gateways without a fault",
    )
    question.add_argument(
        "--ready",
        action="store_true",
        help="for rolling upgrades: say whether this gateway is ready. Fail unless it runs the installed "
        "version, has joined the mesh, has its copies and has no fault",
    )
    parser.set_defaults(command=_status)


def _status(options: argparse.Namespace) -> None:
    if options.safe_to_stop:
        require_safe_stop(options.config, as_json=options.json)
        return
    is_whole = options.json or options.all or options.client is not None
    if options.ready and not is_whole:
        _say_if_ready(options.config, msgspec.convert(ask_summary(options.config), GatewayStatus))
        return
    is_brief = sys.stdout.isatty() and not is_whole
    choice = ClientChoice(text=options.client or "", most=None if is_whole else CLIENTS_SHOWN)
    answer = ask_summary(options.config) if is_brief else ask_status(options.config, choice)
    status = msgspec.convert(answer, GatewayStatus)
    health = assess(status)
    status = replace(status, clients=tuple(filter(choice.includes, status.clients)))
    if options.json:
        print_json({**answer, "clients": status.clients, "health": health})
    elif is_brief:
        print(*render_brief(status, health), sep="\n")
    else:
        print(*render_status(status, all_clients=is_whole, health=health), sep="\n")
    if options.ready:
        require_ready(options.config, status)


def _say_if_ready(config: Path, status: GatewayStatus) -> None:
    require_ready(config, status)
    print(
        f"Ready: {status.name} runs {status.version}, has joined the mesh, has its copies and has no fault."
    )
    if (health := assess(status)).state is not State.HEALTHY:
        print(f"`gossipsa status` explains what does not affect this: {health.summary}")
