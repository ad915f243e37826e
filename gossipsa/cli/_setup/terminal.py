"""Asks the operator. Questions use the terminal itself, because standard input may carry a secret."""

from __future__ import annotations

import argparse
import getpass
import sys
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


def secret_text(file: Path, prompt: str) -> str:
    """The text of a file or of standard input. A terminal does not show what is pasted."""
    if file == STANDARD_INPUT and sys.stdin.isatty():
        try:
            return getpass.getpass(prompt)
        except EOFError:
            return ""
    return read_text(file)
