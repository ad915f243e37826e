"""`gossipsa trust`: gives a new trust list to the running daemon, which distributes it."""

from __future__ import annotations

import argparse
import base64
from pathlib import Path

import msgspec

from gossipsa.cli._authority.trust_handover import KnownMesh, hand_over
from gossipsa.cli._common.asking import add_config, add_json, ask, ask_summary, print_json
from gossipsa.key_files import read_trust_list
from gossipsa.wire.codec import encode


def add_trust(parser: argparse.ArgumentParser) -> None:
    add_config(parser)
    add_json(parser)
    parser.add_argument(
        "file",
        type=Path,
        metavar="FILE",
        help="a copy of the authority's trust list, by default named `trust`",
    )
    parser.add_argument("--dry-run", action="store_true", help="show the effect, and install nothing")
    parser.add_argument(
        "--force",
        action="store_true",
        help="install the list even if it expels gateways that were not revoked: those with an identity from "
        "a retired authority, or with a refused version",
    )
    parser.set_defaults(command=_trust)


def _trust(options: argparse.Namespace) -> None:
    trust = read_trust_list(options.file)
    text = base64.b64encode(encode(trust)).decode()
    handover = hand_over(
        trust,
        msgspec.convert(ask_summary(options.config), KnownMesh),
        lambda: ask(options.config, "trust", trust=text),
        dry_run=options.dry_run,
        force=options.force,
    )
    if options.json:
        print_json(handover)
        return
    for line in handover.lines():
        print(line)
