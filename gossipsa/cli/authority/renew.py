"""`gossipsa renew`: gives renewed identities to the running daemon, which distributes them."""

import argparse
from pathlib import Path

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, add_json, ask, ask_summary, print_json
from gossipsa.errors import ConfigurationError
from gossipsa.key_files import identity_text, read_identities
from gossipsa.plain_text import form_for, plural
from gossipsa.wire.codec import encode

_AT_ONCE = 256
"""This many identities fit into one admin request, even with the longest names."""


def add_renew(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Run this on any one gateway. It passes the identities on to the others, and no restart is needed.",
        examples=[
            ("Install the file that `gossipsa authority renew` wrote", "sudo gossipsa renew trust.renewed")
        ],
    )
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="the file that `gossipsa authority renew` wrote, by default trust.renewed",
    )
    parser.set_defaults(command=_renew)


def _renew(options: argparse.Namespace) -> None:
    identities = read_identities(options.file)
    status = ask_summary(options.config)
    own = status["identity"]
    strangers = {identity.mesh for identity in identities} - {own["mesh"]}
    if strangers:
        raise ConfigurationError(
            f"{options.file}: is for mesh {', '.join(sorted(strangers))}, but this gateway belongs to mesh "
            f"{own['mesh']}. Nothing was installed"
        )
    for start in range(0, len(identities), _AT_ONCE):
        some = b"".join(identity_text(encode(each)) for each in identities[start : start + _AT_ONCE])
        ask(options.config, "renew", identities=some.decode())
    names = {identity.name for identity in identities}
    away = [each["name"] for each in status["members"] if each["state"] == "failed" and each["name"] in names]
    if options.json:
        told = {"gateway": status["name"], "identities": len(identities), "away": away, "older": []}
        print_json(told)
    else:
        print(f"Gave {plural(len(identities), 'identity')} to {status['name']} for distribution to the mesh.")
    if away and not options.json:
        print(
            f"Currently down: {', '.join(away)}. "
            + form_for(
                len(away),
                "It gets its identity when it returns.",
                "They get their identities when they return.",
            )
        )
