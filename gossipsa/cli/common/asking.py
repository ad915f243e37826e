"""Options and requests shared by the commands that talk to the running daemon."""

import argparse
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import cache
from pathlib import Path
from typing import Any

lazy import msgspec

from gossipsa.config_files.input_files import CONFIGURATION_BYTES_MAX, file_bytes
from gossipsa.errors import ConfigurationError
from gossipsa.plain_text import plain, plain_json, plain_values
lazy from gossipsa.config_files.config_table import ConfigTable, toml_values
lazy from gossipsa.core.inspection.client_choice import ClientChoice
lazy from gossipsa.daemon.admin.admin_client import TIMEOUT_S, DaemonRefusedError, ask_daemon

CONFIG_FILE = Path("/etc/gossipsa/gossipsa.toml")
ADMIN_SOCKET = Path("/run/gossipsa/admin.sock")
"""Both repeat `config.py`, because importing that module would load most of the daemon."""

_EXAMINATION_S = 45.0
"""The daemon's checks wait up to 5 s each for charon, the kernel and FRR, and the host may be overloaded. A
rehearsal examines every client."""
_PRINTS_JSON = ContextVar("prints_json", default=False)


def add_config(parser: argparse.ArgumentParser) -> None:
    """Adds `--config` to the parser of a command."""
    parser.add_argument(
        "--config",
        type=Path,
        default=CONFIG_FILE,
        metavar="FILE",
        help=f"the gateway's configuration file (default: {CONFIG_FILE})",
    )


def add_json(parser: argparse.ArgumentParser) -> None:
    """Adds `--json` to the parser of a command."""
    parser.add_argument(
        "--json", action="store_true", help="print JSON; docs/reference/json.md describes the fields"
    )


def print_json(value: object) -> None:
    """Print a value as indented JSON that is safe on a terminal."""
    print(plain_json(msgspec.json.format(msgspec.json.encode(value)).decode()))


@contextmanager
def output_format(*, is_json: bool) -> Iterator[None]:
    """Tells `ask` whether the running command prints JSON, in which strings keep their exact values."""
    token = _PRINTS_JSON.set(is_json)
    try:
        yield
    finally:
        _PRINTS_JSON.reset(token)


def ask(config: Path, op: str, **arguments: object) -> dict[str, Any]:
    """Send a request to the daemon that uses this configuration file. Raises GossipsaError.

    Answers contain texts from clients and other gateways. Control characters in them are escaped here, for
    all commands and the web page, so that no such text can control the terminal or start a line of its own.
    """
    within_s = _EXAMINATION_S if op in ("doctor", "rehearse") else TIMEOUT_S
    answer = ask_daemon(admin_socket(config), {"op": op, **arguments}, within_s=within_s)
    # The answer to `metrics` is one text of many lines, whose labels the daemon has escaped.
    if op != "metrics" and not _PRINTS_JSON.get() and not _is_plain(answer):
        answer = plain_values(answer)
    if "warning" in answer:
        print(f"gossipsa: warning: {answer['warning']}", file=sys.stderr)
    return answer


def _is_plain(answer: dict[str, Any]) -> bool:
    """A tenth of the cost of `plain_values`. JSON has an escape for each control character of ASCII."""
    text = msgspec.json.encode(answer).decode()
    return "\\" not in text and text.isprintable()


def ask_status(config: Path, choice: ClientChoice) -> dict[str, Any]:
    """The daemon's status with the chosen clients. It has all of them while an upgrade awaits its restart."""
    try:
        return ask(config, "status", clients=choice)
    except DaemonRefusedError:
        return ask(config, "status")


def ask_summary(config: Path) -> dict[str, Any]:
    """The daemon's status without the list of clients, which can be long."""
    return ask(config, "summary")


def admin_socket(config: Path) -> Path:
    """The path of the admin socket. An error elsewhere in the file must not cut the operator off.

    Raises:
        ConfigurationError: the file is missing or unreadable, or is not the default one and is not TOML.
    """
    try:
        data = file_bytes(config, CONFIGURATION_BYTES_MAX)
    except FileNotFoundError:
        remedy = (
            "This host is not set up as a gateway: run `gossipsa setup`, or name another file with --config"
            if config == CONFIG_FILE
            else "Check the path given with --config"
        )
        raise ConfigurationError(f"{config}: cannot be read: the file does not exist. {remedy}") from None
    except PermissionError:
        raise ConfigurationError(
            f"{config}: cannot be read: permission denied. Run the command with sudo"
        ) from None
    except OSError as error:
        raise ConfigurationError(f"{config}: cannot be read: {error.strerror}") from None
    try:
        table = ConfigTable(toml_values(data, file=config), file=config).take_table("admin")
        return table.take_path("socket", ADMIN_SOCKET)
    except ConfigurationError as error:
        if config != CONFIG_FILE:
            # The default socket could belong to another daemon than this file's.
            raise
        _warn_once(f"{error}. Trying the default admin socket, {ADMIN_SOCKET}")
        return ADMIN_SOCKET


@cache
def _warn_once(text: str) -> None:
    """Some commands send a request every second."""
    print(f"gossipsa: warning: {plain(text)}", file=sys.stderr)
