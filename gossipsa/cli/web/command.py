"""`gossipsa page`: serves the web page of the mesh."""

import argparse
import re
import secrets
import sys
from functools import partial

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, admin_socket, ask
from gossipsa.cli.common.text_table import warning
from gossipsa.config_files.config_table import parse_endpoint
from gossipsa.identifiers import Endpoint
lazy from gossipsa.cli.web.server import PageServer
lazy from gossipsa.cli.web.watch import MeshWatch

DEFAULT_LISTEN = "127.0.0.1:7948"
_KEY_BYTES = 16


def add_page(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The page is read-only. The command prints its URL, which contains an access key, and runs until "
        "you press Ctrl-C.",
        examples=[
            ("Serve the page on this host's loopback address", "sudo gossipsa page"),
            ("Use another port", "sudo gossipsa page --listen 127.0.0.1:8080"),
        ],
    )
    add_config(parser)
    parser.add_argument(
        "--listen",
        type=_endpoint,
        default=DEFAULT_LISTEN,
        metavar="ADDRESS:PORT",
        help=f"where to serve the page (default: {DEFAULT_LISTEN}, reachable from this host only)",
    )
    parser.set_defaults(command=_page)


def _endpoint(text: str) -> Endpoint:
    loopback, _, port = DEFAULT_LISTEN.partition(":")
    text = f"{loopback}:{text}" if text.isdecimal() else re.sub(r"^localhost(?=:|$)", loopback, text)
    try:
        return parse_endpoint(text, default_port=int(port))
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _page(options: argparse.Namespace) -> None:
    listen: Endpoint = options.listen
    # Report a missing configuration file now, rather than later in the browser.
    admin_socket(options.config)
    watch = MeshWatch(partial(ask, options.config))
    with PageServer(listen, watch, key=secrets.token_urlsafe(_KEY_BYTES)) as server:
        print(f"Open {server.address} in a browser. Press Ctrl-C to stop.")
        if listen.address.is_loopback:
            here = Endpoint(listen.address, server.port)
            print(f"From another host, run `ssh -L {here.port}:{here} GATEWAY`, then open the same URL.")
        else:
            what = "the page sends clients' identities and addresses without TLS: use a trusted network only"
            print(warning(what), file=sys.stderr)
        sys.stdout.flush()
        server.serve_forever()
