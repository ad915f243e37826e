"""The command-line arguments of the demo and the playground."""

import argparse
import os
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path

from gossipsa.cli.demo.mesh_files import CLIENTS_MAX, GATEWAYS_MAX

_DEMO_GATEWAYS_MIN = 3
"""The owner of a client, and two standbys."""
PLAYGROUND_GATEWAYS_MIN = 2
_RATE_MAX = 100


@dataclass(frozen=True, slots=True, kw_only=True)
class DemoOptions:
    """The parameters of one run of the demo."""

    clients: int
    gateways: int
    packets_a_second: float
    """Sent by each client."""
    picture: Path | None
    """The file to write, in an existing directory. None writes no picture."""
    before_kill_s: float = 4.0
    """How long traffic flows before the gateway is killed."""
    after_takeover_s: float = 8.0
    """How long the clients are observed after the last one has failed over."""


def add_mesh_arguments(parser: argparse.ArgumentParser, *, gateways_min: int = _DEMO_GATEWAYS_MIN) -> None:
    """Add the size of the mesh."""
    parser.add_argument(
        "--gateways",
        type=int,
        default=5,
        metavar="N",
        help=f"number of gateways, {gateways_min} to {GATEWAYS_MAX} (default: 5)",
    )
    parser.add_argument(
        "--clients",
        type=int,
        default=200,
        metavar="N",
        help=f"number of clients, from one a gateway to {CLIENTS_MAX} (default: 200)",
    )


def add_port(parser: argparse.ArgumentParser) -> None:
    """Add the port of the playground's page."""
    parser.add_argument(
        "--port",
        type=int,
        default=7948,
        help="port of the web page on 127.0.0.1; 0 picks one (default: 7948)",
    )


def add_failover_arguments(parser: argparse.ArgumentParser, *, out: Path | None, picture_format: str) -> None:
    """Add the arguments that only the terminal demo has, with these defaults."""
    parser.add_argument(
        "--rate",
        type=float,
        default=10.0,
        metavar="N",
        help="packets per second that each client sends (default: 10)",
    )
    parser.add_argument(
        "--out",
        type=Path,
        default=out,
        metavar="DIR",
        help="save a picture of the failover in this directory" + (f" (default: {out})" if out else ""),
    )
    parser.add_argument(
        "--format",
        choices=("png", "svg"),
        default=picture_format,
        help=f"file format of the picture; png requires matplotlib (default: {picture_format})",
    )


def demo_options(parser: argparse.ArgumentParser, parsed: argparse.Namespace) -> DemoOptions:
    """Validate the demo's arguments and create the picture's directory. Exits on a usage error."""
    _check_mesh(parser, parsed, gateways_min=_DEMO_GATEWAYS_MIN)
    _check_range(parser, "--rate", parsed.rate, 1, _RATE_MAX)
    if parsed.out is not None:
        if parsed.format != "svg" and find_spec("matplotlib") is None:
            parser.error(f"--format {parsed.format} requires matplotlib: install it, or use --format svg")
        try:
            parsed.out.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            parser.error(f"--out: cannot create {parsed.out}: {error.strerror}")
        if not os.access(parsed.out, os.W_OK):
            parser.error(f"--out: {parsed.out} is not writable")
    return DemoOptions(
        clients=parsed.clients,
        gateways=parsed.gateways,
        packets_a_second=parsed.rate,
        picture=None if parsed.out is None else parsed.out / f"takeover.{parsed.format}",
    )


def check_playground(parser: argparse.ArgumentParser, parsed: argparse.Namespace) -> None:
    """Validate the playground's arguments. Exits on a usage error."""
    _check_mesh(parser, parsed, gateways_min=PLAYGROUND_GATEWAYS_MIN)
    _check_range(parser, "--port", parsed.port, 0, 0xFFFF)


def _check_mesh(parser: argparse.ArgumentParser, parsed: argparse.Namespace, *, gateways_min: int) -> None:
    _check_range(parser, "--gateways", parsed.gateways, gateways_min, GATEWAYS_MAX)
    _check_range(parser, "--clients", parsed.clients, parsed.gateways, CLIENTS_MAX)


def _check_range(parser: argparse.ArgumentParser, flag: str, value: float, lowest: int, highest: int) -> None:
    if not lowest <= value <= highest:
        parser.error(f"{flag} is {value}, but must be between {lowest} and {highest}")
