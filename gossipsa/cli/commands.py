"""`gossipsa COMMAND`: which commands there are, and the way from what was typed to what it does.

A command is loaded only when it is asked for: `status` must answer at once, also on a slow machine.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from functools import partial
from importlib import import_module

from gossipsa.cli.asking import output_format
from gossipsa.cli.command import Command
from gossipsa.cli.enrolment_commands import ENROLMENT_COMMANDS
from gossipsa.daemon.version import release
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.plain_text import plain

EXIT_FAILED = 1
EXIT_CONFIGURATION = 78
"""EX_CONFIG of sysexits.h: starting again does not help."""
EXIT_INTERRUPTED = 130
"""As of a program that SIGINT ends."""
EXIT_UNREAD = 141
"""As of a program that SIGPIPE ends."""
_COLUMNS = 80


COMMANDS = (
    Command("run", "running:add_run", "Run the daemon in the foreground."),
    Command(
        "check", "checking:add_check", "Read the configuration and the private key, and say what is wrong."
    ),
    Command("status", "status:add_status", "Show members, clients and copies of the running daemon."),
    Command(
        "explain", "explain:add_explain", "Say where one client is, what happened to it, and what would."
    ),
    Command("clients", "clients:add_clients", "List the clients that this gateway serves."),
    Command("members", "members:add_members", "List the gateways of the mesh."),
    Command("events", "events:add_events", "Show what the gateways of the mesh report, in one stream."),
    Command("page", "page:add_page", "Serve the live page of the mesh for a browser."),
    Command(
        "rehearse", "rehearse:add_rehearse", "Say what would become of a gateway's clients if it died now."
    ),
    Command(
        "metrics", "metrics:add_metrics", "Print metrics of the running daemon in Prometheus text format."
    ),
    Command("leave", "leaving:add_leave", "Have the running daemon leave the mesh for good, and stop."),
    Command(
        "restart",
        "restarting:add_restart",
        "Have the program, as it is installed now, take the place of the running daemon.",
    ),
    Command("trust", "trust:add_trust", "Hand a trust list to the running daemon, and so to the mesh."),
    Command(
        "drain",
        "draining:add_drain",
        "Move all clients of this gateway to others, one by one, and take none over, until `undrain`.",
    ),
    Command("undrain", "draining:add_undrain", "Let this gateway keep copies and take clients over again."),
    Command(
        "addresses", "addresses:add_addresses", "Show who holds each service address, and move one by plan."
    ),
    Command(
        "genkey", "gateway_key:add_genkey", "Make a private key file, and print the request for an identity."
    ),
    Command(
        "request", "gateway_key:add_request", "Print the request for an identity for a private key file."
    ),
    *ENROLMENT_COMMANDS,
    Command(
        "ha-guard", "ha_guard:add_ha_guard", "Keep local users from the port on which charon sends keys."
    ),
    Command(
        "client",
        "client:add_client",
        "On a client: keep the way open from gateways that would take over. `client status` tells.",
    ),
    Command("completion", "completion:add_completion", "Print the completion script for a shell."),
)


def main(arguments: Sequence[str] | None = None) -> int:
    """Runs a command and returns the exit status: 0, or one of those above."""
    try:
        try:
            return _main(sys.argv[1:] if arguments is None else arguments)
        finally:
            sys.stdout.flush()
    except BrokenPipeError:
        # Whoever read our output has enough of it. What is left must not be written at the end either.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return EXIT_UNREAD
    except KeyboardInterrupt:
        # That is how to end `events --follow` and `drain --wait`.
        return EXIT_INTERRUPTED


def build_parser(*, loaded: frozenset[str] | None = None) -> argparse.ArgumentParser:
    """The parser of the whole command line.

    Args:
        loaded: commands whose arguments are wanted; None for all.
    """
    formatter = partial(argparse.HelpFormatter, width=_columns() - 2)
    parser = argparse.ArgumentParser(
        prog="gossipsa",
        description="Distributed failover for IPsec gateways.",
        allow_abbrev=False,
        formatter_class=formatter,
    )
    parser.add_argument("--version", action=_PrintVersion, nargs=0, help="print the release, and exit")
    commands = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    for command in COMMANDS:
        added = commands.add_parser(
            command.name,
            help=command.text,
            description=command.text,
            allow_abbrev=False,
            formatter_class=formatter,
        )
        if loaded is None or command.name in loaded:
            module, function = command.place.split(":")
            getattr(import_module(f"gossipsa.cli.{module}"), function)(added)
    return parser


def _columns() -> int:
    """As argparse would find out by `shutil`, which loads three compressors."""
    given = os.environ.get("COLUMNS", "")
    if given.isdecimal() and int(given):
        return int(given)
    try:
        return os.get_terminal_size().columns or _COLUMNS
    except OSError:
        return _COLUMNS


class _PrintVersion(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        print(f"gossipsa {release()}")
        parser.exit()


def _main(arguments: Sequence[str]) -> int:
    options = build_parser(loaded=frozenset(arguments[:1])).parse_args(arguments)
    try:
        with output_format(is_json=getattr(options, "json", False)):
            options.command(options)
    except (GossipsaError, BaseExceptionGroup) as error:
        errors = list(_leaves(error))
        if not all(isinstance(leaf, GossipsaError) for leaf in errors):
            raise
        for leaf in errors:
            print("gossipsa:", "\n".join(map(plain, str(leaf).split("\n"))), file=sys.stderr)
        is_misconfigured = any(isinstance(leaf, ConfigurationError) for leaf in errors)
        return EXIT_CONFIGURATION if is_misconfigured else EXIT_FAILED
    return 0


def _leaves(error: BaseException) -> Iterator[BaseException]:
    """The errors in a group of errors, however deep."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _leaves(inner)
    else:
        yield error
