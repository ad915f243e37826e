"""`gossipsa genkey` and `gossipsa request`: a gateway's private key, and its enrolment request."""

import argparse
import os
from pathlib import Path

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.advice import advise
from gossipsa.config_files.input_files import path_exists
from gossipsa.daemon.config import private_key_file_of
from gossipsa.key_files import read_gateway_keys, write_gateway_key
from gossipsa.wire.codec import encode
from gossipsa.wire.gateway_keys import SEED_BYTES, GatewayKeys
from gossipsa.wire.identity import make_request
from gossipsa.wire.text_form import TextKind, to_text


def add_genkey(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "This is the manual alternative to `gossipsa init`. Pass the request to `gossipsa authority issue`. "
        "An existing key is never overwritten.",
        examples=[
            ("Create the key at its default path", "sudo gossipsa genkey --out /etc/gossipsa/private.key")
        ],
    )
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        help="create the key at `gateway.private_key_file` of this configuration",
    )
    where.add_argument("--out", type=Path, metavar="KEY", help="create the key in this file")
    parser.add_argument(
        "--if-missing", action="store_true", help="if the key exists, keep it and print its request"
    )
    parser.set_defaults(command=_genkey)


def _genkey(options: argparse.Namespace) -> None:
    seed = os.urandom(SEED_BYTES)
    file = options.out or private_key_file_of(options.config)
    if options.if_missing and path_exists(file):
        _print_request(read_gateway_keys(file))
        return
    write_gateway_key(file, seed)
    _print_request(GatewayKeys.from_seed(seed))
    advise(
        f"created {file}, this gateway's private key; never copy it to another host",
        "next, on the authority's machine, with the request printed above:",
        "  gossipsa authority issue --name NAME --request 'gossipsa-request:...'",
    )


def add_request(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The request contains only public keys. Pass it to `gossipsa authority issue`.",
        examples=[
            (
                "Print the request for this gateway's key",
                "sudo gossipsa request --key /etc/gossipsa/private.key",
            )
        ],
    )
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument(
        "--config",
        type=Path,
        metavar="FILE",
        help="use the key at `gateway.private_key_file` of this configuration",
    )
    where.add_argument("--key", type=Path, metavar="KEY", help="use the key in this file")
    parser.set_defaults(command=_request)


def _request(options: argparse.Namespace) -> None:
    _print_request(read_gateway_keys(options.key or private_key_file_of(options.config)))


def _print_request(keys: GatewayKeys) -> None:
    print(to_text(TextKind.REQUEST, encode(make_request(keys))))
