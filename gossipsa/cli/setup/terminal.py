"""Asks the operator. Questions use the terminal itself, because standard input may carry a secret."""

import argparse
import getpass
import os
import signal
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from gossipsa.errors import GossipsaError
from gossipsa.key_files import STANDARD_INPUT, read_text
from gossipsa.plain_text import plain

TERMINAL = Path("/dev/tty")


def say(*lines: str) -> None:
    """Print at once, so that the lines stay in order with questions and errors."""
    print(*map(plain, "\n".join(lines).split("\n")), sep="\n", flush=True)


def agrees(question: str) -> bool:
    """Ask a question whose default answer is no. Raises GossipsaError without a terminal."""
    try:
        with open(TERMINAL, "r+b", buffering=0) as terminal:
            terminal.write(f"{question} [y/N] ".encode())
            return terminal.readline().strip().lower() in (b"y", b"yes")
    except OSError:
        raise GossipsaError("there is no terminal to ask for consent. Add --yes") from None


def may_apply(arguments: argparse.Namespace) -> bool:
    """False in a dry run. Raises GossipsaError if the operator does not consent."""
    if arguments.dry_run:
        say("Dry run: nothing was changed.")
        return False
    if not arguments.yes and not agrees("Apply these changes?"):
        raise GossipsaError("nothing was changed")
    return True


def may_restart(arguments: argparse.Namespace, cost: str | None) -> bool:
    """True if a restart of charon interrupts nothing, or the operator accepts its cost."""
    if arguments.restart_charon or cost is None:
        return True
    return not arguments.yes and agrees(f"{cost} Restart charon now?")


@contextmanager
def despite_hangup() -> Iterator[None]:
    """Continue without output if the terminal closes. The operator may be logged in through the VPN."""

    def discard_output(*_: object) -> None:
        with open(os.devnull, "wb") as nowhere:
            for descriptor in (1, 2):
                os.dup2(nowhere.fileno(), descriptor)

    earlier = signal.signal(signal.SIGHUP, discard_output)
    try:
        yield
    finally:
        signal.signal(signal.SIGHUP, earlier)


def secret_text(file: Path, prompt: str) -> str:
    """The text of a file or of standard input. A terminal does not show what is pasted."""
    if file == STANDARD_INPUT and sys.stdin.isatty():
        try:
            return getpass.getpass(prompt)
        except EOFError:
            return ""
    return read_text(file)
