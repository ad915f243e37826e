"""`gossipsa client`: the client agent, which runs on VPN clients and not on gateways."""

import argparse
import sys
import time
from pathlib import Path
from typing import TextIO
lazy import logging

lazy import msgspec

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_json, print_json
from gossipsa.errors import ConfigurationError, GossipsaError
lazy from gossipsa.agent.agent import run_client
lazy from gossipsa.agent.report import read_report, sentences
lazy from gossipsa.agent.settings import ClientSettings, gateway_complaint, load_client_settings
lazy from gossipsa.backends.journal import JournalPriorities
lazy from gossipsa.backends.kernel.architecture import require_supported

_CLIENT_FILE = Path("/etc/gossipsa/client.toml")
"""Repeats `agent/settings.py`, because importing that module would load the configuration reader."""


class AgentAbsentError(GossipsaError):
    """The client agent is not running on this host."""


def add_client(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Run the agent beside strongSwan on a client, not on a gateway. It keeps a NAT pinhole open to each "
        "standby, so that the standby can redirect the client. It also stores a ticket, with which the "
        "client can resume when no gateway has a copy of its state. See examples/networks/client-agent.md.",
        examples=[
            ("Run the agent in the foreground", "sudo gossipsa client"),
            ("Show which gateways can take over this client", "gossipsa client status"),
        ],
    )
    parser.add_argument(
        "what",
        nargs="?",
        choices=("run", "status"),
        default="run",
        help="run (default): run the agent in the foreground; status: show what the running agent knows",
    )
    parser.add_argument(
        "--gateway",
        action="append",
        default=[],
        metavar="NAME",
        help="the DNS name or address of a standby; rarely needed, because the client's gateway reports its "
        "standbys; repeatable",
    )
    parser.add_argument(
        "--port", type=int, help="the local NAT-T port of strongSwan on this client (default: 4500)"
    )
    parser.add_argument(
        "--config",
        type=Path,
        default=_CLIENT_FILE,
        metavar="FILE",
        help=f"the agent's configuration file, which is optional (default: {_CLIENT_FILE})",
    )
    add_json(parser)
    parser.set_defaults(command=_client)


def _client(options: argparse.Namespace) -> None:
    settings = _settings(options)
    if options.what == "status":
        _status(settings, as_json=options.json)
        return
    require_supported()
    priorities = JournalPriorities(sys.stderr)

    class Handler(logging.StreamHandler[TextIO]):
        def format(self, record: logging.LogRecord) -> str:
            return priorities.mark(record.levelname.lower(), super().format(record))

    logging.basicConfig(handlers=[Handler()], level=logging.INFO, format="%(message)s")
    run_client(settings)


def _settings(options: argparse.Namespace) -> ClientSettings:
    settings = load_client_settings(options.config)
    for name in options.gateway:
        if complaint := gateway_complaint(name):
            raise ConfigurationError(f"--gateway: {complaint}")
    if options.port is not None and not 1 <= options.port <= 65_535:
        raise ConfigurationError(f"--port is {options.port}, but must be 1 to 65535")
    return msgspec.structs.replace(
        settings,
        gateways=(*settings.gateways, *options.gateway),
        port=options.port or settings.port,
    )


def _status(settings: ClientSettings, *, as_json: bool) -> None:
    report = read_report(settings.status_file, now_s=time.monotonic())
    if report is None:
        raise AgentAbsentError(
            "the client agent is not running, so you may have to reconnect if your gateway fails. "
            "Start it with `sudo systemctl enable --now gossipsa-client`"
        )
    if as_json:
        print_json({"connections": report.connections, "error": report.error})
        return
    for line in sentences(report):
        print(line)
