"""`gossipsa COMMAND`: the table of commands, and the entry point that runs one.

A command's module is imported only when the command is used, so that `status` starts fast on a slow machine.
The table has the one-line summaries, so that `gossipsa --help` imports no command at all.
"""

import argparse
import os
import sys
from collections.abc import Iterator, Sequence
from importlib import import_module
from typing import NamedTuple

from gossipsa.backends.journal import JournalPriorities
from gossipsa.cli.command_parser import EXIT_USAGE, CommandParser, describe, subcommands
from gossipsa.cli.common.asking import output_format
from gossipsa.daemon.process.version import own_version
from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.plain_text import plain

EXIT_FAILED = 1
EXIT_CONFIGURATION = 78
"""EX_CONFIG of sysexits.h: retrying does not help."""
EXIT_INTERRUPTED = 130
"""The shell's status for a program that SIGINT killed."""
EXIT_UNREAD = 141
"""The shell's status for a program that SIGPIPE killed."""
EXIT_STATUSES = (
    (0, "Success."),
    (EXIT_FAILED, "The command failed, or `doctor` found a problem. Standard error gives the reason."),
    (EXIT_USAGE, "Usage error: an unknown command or option, or a missing argument."),
    (
        EXIT_CONFIGURATION,
        "A configuration, key, mesh identity, trust list or option value is unusable. Retrying "
        "does not help.",
    ),
    (EXIT_INTERRUPTED, "Interrupted with Ctrl-C."),
    (EXIT_UNREAD, "The reader of the output closed the pipe."),
)
"""For the manual page and the reference."""

ADVANCED_SUFFIX = " (advanced)"


class Command(NamedTuple):
    """One top-level command.

    Attributes:
        place: `module:function` in this package. The function adds the command's help and arguments to its
            parser, and sets the default `command` to the function that runs it.
        text: the one-line summary in `gossipsa --help`.
        group: the heading under which `gossipsa --help` lists the command.
    """

    name: str
    place: str
    text: str
    group: str = "Other commands"

    @property
    def is_advanced(self) -> bool:
        """True if most operators never need the command. `gossipsa --help` then gives only its name."""
        return self.group.endswith(ADVANCED_SUFFIX)


_EVERYDAY = {
    "Get started": (
        ("setup", "setup.command:add_setup", "Set up this gateway; add or revoke other gateways."),
        ("demo", "demo.command:add_demo", "Show a failover on this machine, without root or strongSwan."),
    ),
    "Monitor": (
        ("status", "inspect.status:add_status", "Show the health of this gateway and the mesh."),
        ("doctor", "inspect.doctor:add_doctor", "Find problems on this gateway and in the mesh."),
        ("clients", "inspect.clients:add_clients", "List this gateway's clients and their protection."),
        ("explain", "inspect.explain:add_explain", "Show one client's gateway, standbys and history."),
        ("sessions", "inspect.sessions:add_sessions", "List past and current sessions, and why they ended."),
        ("history", "inspect.history:add_history", "List past failovers and planned moves."),
        ("page", "web.command:add_page", "Serve a live web page of the mesh."),
    ),
    "Test failover and do maintenance": (
        ("verify", "operate.verify:add_verify", "Send test traffic through every standby."),
        ("drain", "operate.draining:add_drain", "Move all clients to other gateways."),
        ("undrain", "operate.draining:add_undrain", "Put a drained gateway back into service."),
        ("disconnect", "operate.disconnect:add_disconnect", "End a user's sessions on all gateways."),
        (
            "addresses",
            "operate.addresses:add_addresses",
            "List, move and pin service addresses (floating IPs).",
        ),
    ),
}
_ADVANCED = {
    "Manual setup": (
        ("init", "enrolment.init:add_init", "Configure this gateway and print its enrolment request."),
        ("join", "enrolment.join:add_join", "Join the mesh with a token from `authority admit`."),
        ("enrol", "enrolment.enrol:add_enrol", "Configure and join in one step, with an enrolment key."),
        (
            "genkey",
            "enrolment.gateway_key:add_genkey",
            "Create a gateway key and print its enrolment request.",
        ),
        ("request", "enrolment.gateway_key:add_request", "Print the enrolment request for an existing key."),
    ),
    "Mesh identities": (
        (
            "authority",
            "authority.authority_commands:add_authority_commands",
            "Create a mesh; admit, renew and revoke its gateways.",
        ),
        ("renew", "authority.renew:add_renew", "Install renewed mesh identities on all gateways."),
        ("trust", "authority.trust:add_trust", "Install a new trust list on all gateways."),
        (
            "enrolled",
            "authority.enrolled:add_enrolled",
            "List the gateways that joined with an enrolment key.",
        ),
    ),
    "Diagnostics": (
        ("members", "inspect.members:add_members", "List the gateways of the mesh."),
        ("check", "inspect.checking:add_check", "Validate the configuration and key files."),
        ("rehearse", "inspect.rehearse:add_rehearse", "Show what would happen if a gateway failed now."),
        ("events", "inspect.events:add_events", "Show recent events from all gateways."),
        ("metrics", "inspect.metrics:add_metrics", "Print the daemon's metrics in Prometheus text format."),
    ),
    "System": (
        ("run", "system.running:add_run", "Run the daemon in the foreground."),
        ("restart", "system.restarting:add_restart", "Restart the daemon without interrupting clients."),
        ("leave", "system.leaving:add_leave", "Leave the mesh and stop the daemon."),
        ("notify", "system.notify:add_notify", "Run programs when service addresses move."),
        ("ha-guard", "system.ha_guard:add_ha_guard", "Keep other local users from reading clients' keys."),
        ("completion", "system.completion:add_completion", "Print the completion script for bash or zsh."),
    ),
    "On a VPN client": (("client", "system.client:add_client", "Run the client agent, or show its status."),),
}
SYNONYMS = {
    "version": "--version",
    "start": "run",
    "daemon": "run",
    "health": "status",
    "peers": "members",
    "nodes": "members",
    "gateways": "members",
    "logs": "events",
    "web": "page",
    "ui": "page",
    "dashboard": "page",
    "validate": "check",
    "test": "verify",
    "switchover": "drain",
    "logoff": "disconnect",
    "terminate": "disconnect",
    "vip": "addresses",
}
"""Command names of similar tools, each with the command that is suggested for it."""
_WITH_SUBCOMMANDS = frozenset({"authority", "ha-guard"})
_SPELLINGS = {"enroll": "enrol", "enrollment-key": "enrolment-key"}

COMMANDS = (
    *(Command(*row, group=group) for group, rows in _EVERYDAY.items() for row in rows),
    *(Command(*row, group=f"{group}{ADVANCED_SUFFIX}") for group, rows in _ADVANCED.items() for row in rows),
)
"""In the order in which a new user needs them."""


def main(arguments: Sequence[str] | None = None) -> int:
    """Run a command and return its exit status."""
    try:
        try:
            return _main(sys.argv[1:] if arguments is None else arguments)
        finally:
            sys.stdout.flush()
    except BrokenPipeError:
        # The reader closed the pipe. Discard buffered output, or the flush at exit would fail too.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return EXIT_UNREAD
    except KeyboardInterrupt:
        # Ctrl-C is the normal way to stop `events --follow` and `drain --wait`.
        return EXIT_INTERRUPTED


def build_parser(*, loaded: frozenset[str] | None = None) -> argparse.ArgumentParser:
    """The parser of the whole command line.

    Args:
        loaded: the commands whose modules are imported to add their arguments; None for all.
    """
    parser = CommandParser(prog="gossipsa", description="Failover for IPsec gateways.")
    describe(
        parser,
        "gossipsa runs beside strongSwan on each gateway. When a gateway fails, another one takes over its "
        "clients, and they do not have to reconnect.",
        "Run `gossipsa COMMAND --help` for the options and examples of a command. Commands that talk to the "
        "daemon need root. The Debian package installs the manual in /usr/share/doc/gossipsa.",
        examples=[
            ("Watch a failover on this machine, without root or strongSwan", "gossipsa demo"),
            ("Configure a gateway; the output tells you the next steps", "sudo gossipsa setup"),
            ("Check that the mesh is healthy and the clients are protected", "sudo gossipsa status"),
            ("Find out what is wrong, and how to fix it", "sudo gossipsa doctor"),
            ("Test failover, without touching real clients", "sudo gossipsa verify"),
            ("Move all clients away before maintenance", "sudo gossipsa drain --wait"),
        ],
    )
    parser.suggestions = _suggestions
    parser.add_argument("--version", action=_PrintVersion, nargs=0, help="print the version and exit")
    parser.groups = {group: [name for name, *_ in rows] for group, rows in _EVERYDAY.items()}
    parser.advanced = {group: [name for name, *_ in rows] for group, rows in _ADVANCED.items()}
    commands = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    for command in COMMANDS:
        added = commands.add_parser(command.name, help=command.text, description=command.text)
        if loaded is None or command.name in loaded:
            module, function = command.place.split(":")
            getattr(import_module(f"gossipsa.cli.{module}"), function)(added)
    return parser


def _suggestions() -> dict[str, str]:
    """What an unknown command may stand for: `gossipsa admit` means `gossipsa authority admit`."""
    commands = subcommands(build_parser(loaded=_WITH_SUBCOMMANDS))
    return {word: f"{name} {word}" for name in commands for word in subcommands(commands[name])} | SYNONYMS


class _PrintVersion(argparse.Action):
    def __call__(self, parser: argparse.ArgumentParser, *_: object) -> None:
        print(f"gossipsa {own_version()}")
        parser.exit()


def _main(arguments: Sequence[str]) -> int:
    if arguments and arguments[0] == "help":
        arguments = [*arguments[1:], "--help"]
    words = 2 if arguments and arguments[0] == "authority" else 1
    arguments = [*(_SPELLINGS.get(word, word) for word in arguments[:words]), *arguments[words:]]
    options = build_parser(loaded=frozenset(arguments[:1])).parse_args(arguments)
    try:
        with output_format(is_json=getattr(options, "json", False)):
            options.command(options)
    except (GossipsaError, BaseExceptionGroup) as error:
        errors = list(_leaves(error))
        if not all(isinstance(leaf, GossipsaError) for leaf in errors):
            raise
        for leaf in errors:
            text = "\n".join(map(plain, f"gossipsa: {leaf}".split("\n")))
            print(JournalPriorities(sys.stderr).mark("error", text), file=sys.stderr)
        is_misconfigured = any(isinstance(leaf, ConfigurationError) for leaf in errors)
        return EXIT_CONFIGURATION if is_misconfigured else EXIT_FAILED
    return 0


def _leaves(error: BaseException) -> Iterator[BaseException]:
    """The individual errors in an exception group, including nested groups."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _leaves(inner)
    else:
        yield error
