"""The options of `gossipsa setup`."""

from __future__ import annotations

import argparse
from pathlib import Path

from gossipsa.cli._enrolment.init import add_setup_options
from gossipsa.cli._setup.authority import signing_key
from gossipsa.cli._setup.gateway import GatewaySetup
from gossipsa.cli._setup.invitation import invite
from gossipsa.cli._setup.revocation import change_trust
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import STANDARD_INPUT
from gossipsa.wire.text_form import kind_of


def add_setup(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of the command."""
    task = parser.add_mutually_exclusive_group()
    task.add_argument(
        "--join",
        nargs="?",
        type=Path,
        const=STANDARD_INPUT,
        metavar="FILE",
        help="join a mesh, with the secret that another gateway printed (default: from standard input)",
    )
    task.add_argument("--invite", action="store_true", help="print a new command for other gateways")
    task.add_argument(
        "--revoke", action="append", metavar="GATEWAY", help="remove a gateway from the mesh; repeatable"
    )
    task.add_argument(
        "--offline-authority",
        action="store_true",
        help="retire the first gateway's authority key, so that only the recovery key admits and revokes",
    )
    parser.add_argument(
        "--recovery-key",
        type=Path,
        metavar="FILE",
        help="read the recovery key from FILE (- for standard input) instead of asking for it; for a new "
        "mesh, write it to FILE instead of printing it",
    )
    parser.add_argument("--yes", "-y", action="store_true", help="apply the changes without asking")
    parser.add_argument(
        "--restart-charon", action="store_true", help="restart charon even if that disconnects clients"
    )
    parser.add_argument("--dry-run", action="store_true", help="show the changes, and apply none")
    parser.add_argument(
        "--target",
        action="append",
        default=[],
        metavar="ADDRESS[:PORT]",
        help="a host that failover drills must reach (default: the clients' DNS server, or a router); "
        "repeatable",
    )
    add_setup_options(parser)
    parser.set_defaults(command=_setup)


def _setup(arguments: argparse.Namespace) -> None:
    if any(kind_of(str(each)) for each in (arguments.join, arguments.recovery_key)):
        raise ConfigurationError(
            "a secret was given on the command line, where other users can see it. Name a file that contains "
            "it, or use - and pass it on standard input"
        )
    if arguments.invite:
        configuration = load_configuration(arguments.config)
        authority = signing_key(configuration, arguments.recovery_key)
        if arguments.dry_run:
            print("Dry run: no secret was created.")
        else:
            invite(configuration, authority)
    elif arguments.revoke or arguments.offline_authority:
        change_trust(arguments)
    else:
        GatewaySetup(arguments).run()
