"""`gossipsa authority`: the table of its commands, their shared options, and `authority init`."""

import argparse
import os
from pathlib import Path

from gossipsa.cli.authority.enrolment_keys import add_enrolment_key
from gossipsa.cli.authority.issued_identities import begin_issued
from gossipsa.cli.authority.issuing import add_admit, add_issue, add_renew, read_own_trust_list
from gossipsa.cli.authority.passphrases import add_passphrase, make_key
from gossipsa.cli.authority.show import add_show
from gossipsa.cli.authority.trust_changes import add_end_upgrade, add_revoke, add_rotate, write_trust
from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise
from gossipsa.cli.setup.plan.plan_view import advise_steps
from gossipsa.config_files.input_files import path_exists
from gossipsa.errors import ConfigurationError
from gossipsa.wire.authority import first_trust_list
from gossipsa.wire.signing import SIGNING_KEY_BYTES, SigningKey
from gossipsa.wire.text_form import TextKind, to_text

TRUST_FILE = Path("trust")
KEY_FILE = Path("authority.key")
"""Both defaults are relative to the current directory."""


def add_authority_commands(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The authority is a signing key that decides which gateways belong to the mesh. Keep it off the "
        "gateways, for example on your own machine. These commands need no network and no daemon. They use "
        "the files `authority.key` and `trust` in the current directory.",
        examples=[
            ("Create a mesh", "gossipsa authority init --mesh vpn"),
            ("Admit a gateway", "gossipsa authority admit 'gossipsa-request:...'"),
            ("List the gateways and their expiry dates", "gossipsa authority show"),
        ],
    )
    commands = parser.add_subparsers(title="commands", required=True, metavar="COMMAND")
    for name, add, summary in (
        ("init", _add_init, "Create a mesh: the authority's key and the first trust list."),
        ("admit", add_admit, "Admit a gateway to the mesh, and print its join token."),
        ("enrolment-key", add_enrolment_key, "Create a secret with which gateways join unattended."),
        ("show", add_show, "Show the trust list and the issued mesh identities."),
        ("renew", add_renew, "Renew the gateways' mesh identities before they expire."),
        ("revoke", add_revoke, "Revoke a gateway's mesh identity."),
        ("rotate", add_rotate, "Replace the authority's key with a new one."),
        ("issue", add_issue, "Sign a mesh identity, to be installed by hand."),
        ("end-upgrade", add_end_upgrade, "Forbid a retired handshake in the trust list of an old mesh."),
    ):
        command = commands.add_parser(name, help=summary, description=summary, allow_abbrev=False)
        _add_files(command, with_key=name != "show")
        add(command)


def _add_files(parser: argparse.ArgumentParser, *, with_key: bool) -> None:
    parser.add_argument(
        "--trust",
        type=Path,
        default=TRUST_FILE,
        metavar="FILE",
        help=f"the mesh's trust list (default: ./{TRUST_FILE})",
    )
    if with_key:
        parser.add_argument(
            "--key",
            type=Path,
            default=KEY_FILE,
            metavar="FILE",
            help=f"the authority's private key (default: ./{KEY_FILE})",
        )
        add_passphrase(parser, "", "of the authority's key")


def _add_init(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Run this once for each mesh. It asks for a passphrase that encrypts the key, and prints the "
        "authority's public key. Back up the whole directory: without the key, no gateway can be added, "
        "renewed or revoked.",
        examples=[
            ("Create a mesh", "gossipsa authority init --mesh vpn"),
            (
                "Read the passphrase from a file",
                "gossipsa authority init --mesh vpn --passphrase-file secret",
            ),
        ],
    )
    parser.add_argument(
        "--mesh",
        required=True,
        metavar="LABEL",
        help="the mesh's name; meshes with different names never merge",
    )
    parser.add_argument(
        "--current-protocol-only",
        action="store_true",
        help="has no effect: every new mesh uses only the current protocol",
    )
    parser.add_argument(
        "--if-missing", action="store_true", help="if this mesh exists here, keep it and print its public key"
    )
    parser.set_defaults(command=_init)


def _init(options: argparse.Namespace) -> None:
    if path_exists(options.trust):
        if options.if_missing and (trust := read_own_trust_list(options.trust)).mesh == options.mesh:
            print(to_text(TextKind.AUTHORITY, trust.signer))
            return
        raise ConfigurationError(
            f"{options.trust}: already exists, so there is a mesh here. `gossipsa authority show` describes "
            "it. To create another mesh, use another directory. In scripts, add --if-missing"
        )
    seed = os.urandom(SIGNING_KEY_BYTES)
    authority = SigningKey.from_seed(seed)
    trust = first_trust_list(options.mesh, authority)
    make_key(options.key, seed, options.passphrase_file, no_passphrase=options.no_passphrase)
    write_trust(options.trust, trust, new_key=options.key)
    begin_issued(options.trust)
    print(to_text(TextKind.AUTHORITY, authority.public))
    advise(
        f"created mesh {trust.mesh}; its authority's public key is printed above",
        f"{options.key} is the authority's private key: back it up, and keep it off the gateways",
    )
    advise_steps(
        [
            "On each gateway:\n  gossipsa init --set ike.reserve_leases=true",
            "Here, with the request that `init` prints:\n"
            f"  gossipsa authority admit{_files(options)} 'gossipsa-request:...'",
        ]
    )


def _files(options: argparse.Namespace) -> str:
    """The --key and --trust options that a suggested command must repeat."""
    key = "" if options.key == KEY_FILE else f" --key {options.key}"
    return key + ("" if options.trust == TRUST_FILE else f" --trust {options.trust}")
