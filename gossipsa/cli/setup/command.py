"""`gossipsa setup`: its help and options, and the choice of the procedure that they ask for."""

import argparse
from pathlib import Path

from gossipsa.cli.command_parser import describe
from gossipsa.cli.enrolment.init import add_setup_options
from gossipsa.cli.setup.authority import signing_key
from gossipsa.cli.setup.gateway import GatewaySetup
from gossipsa.cli.setup.invitation import invite
from gossipsa.cli.setup.revocation import cancel_invitations, change_trust
from gossipsa.cli.setup.undo import Undo
from gossipsa.daemon.config import load_configuration
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import STANDARD_INPUT
from gossipsa.wire.text_form import kind_of


def add_setup(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Run it on the first gateway, and the command that it prints on each other gateway. It proposes "
        "settings from this host, strongSwan and keepalived, asks before it changes anything, backs up the "
        "files that it edits, and ends with a test of failover. You can repeat it. See docs/installation.md.",
        examples=[
            (
                "Set up the first gateway, with a floating IP on the outer and on the inner LAN",
                "sudo gossipsa setup --service-address 192.0.2.100 --linked-address 10.0.0.100",
            ),
            ("Print the command for another gateway", "sudo gossipsa setup --invite"),
            ("Remove a lost gateway from the mesh", "sudo gossipsa setup --revoke gw1"),
            ("Return this host to plain strongSwan", "sudo gossipsa setup --undo"),
        ],
    )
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
        "--cancel-invitations",
        action="store_true",
        help="admit no further gateway with the commands that were printed so far",
    )
    task.add_argument(
        "--revoke", action="append", metavar="GATEWAY", help="remove a gateway from the mesh; repeatable"
    )
    task.add_argument(
        "--offline-authority",
        action="store_true",
        help="retire the first gateway's authority key, so that only the recovery key admits and revokes",
    )
    task.add_argument(
        "--undo",
        action="store_true",
        help="leave the mesh, reverse setup's edits, and start keepalived again on the last gateway",
    )
    task.add_argument(
        "--remove-address",
        metavar="ADDRESS",
        help="remove a service address or linked address that has no clients",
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
    parser.add_argument(
        "--move-addresses",
        action="store_true",
        help="move the service addresses to another gateway and back as a test, even if they have clients",
    )
    parser.add_argument(
        "--ignore-keepalived",
        action="append",
        default=[],
        metavar="KEYWORD",
        help="replace keepalived although this keyword of its configuration cannot be translated; repeatable",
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
    if any(
        kind_of(str(each)) or "gossipsa-setup:" in str(each)
        for each in (arguments.join, arguments.recovery_key)
    ):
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
    elif arguments.undo:
        Undo(arguments).run()
    elif arguments.cancel_invitations:
        cancel_invitations(arguments)
    elif arguments.revoke or arguments.offline_authority:
        change_trust(arguments)
    else:
        GatewaySetup(arguments).run()
