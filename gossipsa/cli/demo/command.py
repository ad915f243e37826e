"""`gossipsa demo`: a failover on this machine, in the terminal or in a browser."""

import argparse
from functools import partial

from gossipsa.cli.command_parser import describe
from gossipsa.cli.demo.arguments import (
    add_failover_arguments,
    add_mesh_arguments,
    add_port,
    check_playground,
    demo_options,
)
from gossipsa.cli.demo.hints import typed_command
from gossipsa.errors import GossipsaError
lazy from gossipsa.cli.demo.pair import show_pair
lazy from gossipsa.cli.demo.playground import DaemonPlayground
lazy from gossipsa.cli.demo.playground_page import serve_playground
lazy from gossipsa.cli.demo.run import run_until_interrupted


def add_demo(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The demo starts real gossipsa daemons and simulated clients on loopback. It moves a service "
        "address between two gateways, by a reboot and by a power cut. Then it kills one gateway of a mesh, "
        "and checks that its clients fail over. It touches no configuration and no running daemon. The exit "
        "status is 1 if a check fails.",
        examples=[
            ("Run the demo in the terminal", "gossipsa demo"),
            ("Also save a picture of the failover", "gossipsa demo --out ."),
            ("Kill and reboot gateways yourself, in a browser", "gossipsa demo --web"),
        ],
    )
    parser.add_argument(
        "--web", action="store_true", help="serve a web page on which you cause the failures yourself"
    )
    add_port(parser)
    add_mesh_arguments(parser)
    add_failover_arguments(parser, out=None, picture_format="svg")
    parser.set_defaults(command=partial(_demo, parser))


def _demo(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    for name in ("rate", "out", "format") if options.web else ("port",):
        if getattr(options, name) != parser.get_default(name):
            parser.error(f"--{name} {'cannot be used with' if options.web else 'requires'} --web")
    if options.web:
        check_playground(parser, options)
        mesh = DaemonPlayground(gateways=options.gateways, clients=options.clients)
        serve_playground(mesh, port=options.port)
        return
    if options.out is None and options.format != parser.get_default("format"):
        parser.error("--format requires --out")
    chosen = demo_options(parser, options)
    pair = show_pair(chosen)
    print("\nPart 2: a mesh without a shared address, which redirects its clients.")
    if not run_until_interrupted(chosen, pair=pair).is_success:
        raise GossipsaError(
            "the demo's checks failed. An overloaded machine can cause this: try again with fewer --clients"
        )
    web = typed_command("demo", "--web")
    print(f"\nNext: `{web}` lets you kill, reboot and disconnect gateways in a browser.")
