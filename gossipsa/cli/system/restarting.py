"""`gossipsa restart`: replaces the running daemon with a new process."""

import argparse
import time
from pathlib import Path

from gossipsa.cli.command_parser import describe
from gossipsa.cli.common.asking import add_config, admin_socket, ask_summary
from gossipsa.errors import GossipsaError
lazy from gossipsa.daemon.admin.admin_client import DaemonUnreachableError, ask_daemon

_WITHIN_S = 90.0
_ASKED_EVERY_S = 0.05


def add_restart(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "Starts a new process of the installed version, which reads the configuration again and replaces "
        "the running daemon. Clients stay connected. In a container, restart the container instead.",
        examples=[("Restart after an upgrade or a configuration change", "sudo gossipsa restart")],
    )
    add_config(parser)
    parser.add_argument(
        "--program",
        type=Path,
        metavar="FILE",
        help="start this `gossipsa` executable instead of the installed one, for example another version",
    )
    parser.set_defaults(command=_restart)


def _restart(options: argparse.Namespace) -> None:
    """On success the old daemon exits without answering, so a closed connection is the good case."""
    before = _version(options.config)
    request = {"op": "restart"}
    if options.program is not None:
        request["program"] = str(options.program.absolute())
    end_s = time.monotonic() + _WITHIN_S
    try:
        ask_daemon(admin_socket(options.config), request, within_s=_WITHIN_S)
    except DaemonUnreachableError:
        if time.monotonic() >= end_s:
            raise GossipsaError(
                f"the restart has not finished within {_WITHIN_S:.0f} s, and continues. Check that the "
                "disks answer, and see `journalctl -u gossipsa`"
            ) from None
        after = _version_of_next(options.config)
        change = "" if after == before else f" (was {before})"
        print(f"The daemon has restarted, and runs version {after}{change}.")


def _version(config: Path) -> str:
    return str(ask_summary(config)["version"])


def _version_of_next(config: Path) -> str:
    """Wait for the new daemon, and return its version. Raises GossipsaError after a timeout."""
    end_s = time.monotonic() + _WITHIN_S
    while True:
        try:
            return _version(config)
        except DaemonUnreachableError:
            if time.monotonic() > end_s:
                raise
            time.sleep(_ASKED_EVERY_S)
