"""`gossipsa leave`: the daemon announces that it leaves the mesh, and stops."""

import argparse
import sys

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, ask, ask_summary
from gossipsa.cli.common.text_table import warning
from gossipsa.plain_text import plural


def add_leave(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The other gateways show this one as `left`, and do not take over its clients. The clients stay "
        "connected to charon, but are no longer protected: run `gossipsa drain --wait` first. The gateway "
        "rejoins when gossipsa is started again. To exclude it permanently, use `gossipsa authority revoke`.",
        examples=[
            ("First move the clients away", "sudo gossipsa drain --wait"),
            ("Then leave the mesh", "sudo gossipsa leave"),
        ],
    )
    add_config(parser)
    parser.set_defaults(command=_leave)


def _leave(options: argparse.Namespace) -> None:
    status = ask_summary(options.config)
    ask(options.config, "leave")
    print(
        f"{status['name']} is leaving the mesh, and its daemon is stopping. Start gossipsa again to rejoin."
    )
    if owned := sum(status["copies"].values()):
        clients = plural(owned, "client stays", "clients stay")
        print(
            warning(f"{clients} connected to this gateway, without failover protection after the next rekey"),
            file=sys.stderr,
        )
