"""`gossipsa notify`: runs the programs of `[[notify]]`."""

import argparse

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config
lazy from gossipsa.daemon.config import load_configuration
lazy from gossipsa.daemon.features.notify.runner import run


def add_notify(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Follows the daemon, and runs the programs of `[[notify]]` when this gateway takes or gives up a "
        "service address. systemd starts it with the daemon. See docs/service-addresses.md.",
        examples=[("The command of gossipsa-notify.service", "gossipsa notify")],
    )
    add_config(parser)
    parser.set_defaults(command=_notify)


def _notify(options: argparse.Namespace) -> None:
    configuration = load_configuration(options.config)
    if configuration.notify:
        run(configuration)
    else:
        print(f"{options.config} has no [[notify]], so there is nothing to run.")
