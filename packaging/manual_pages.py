"""Generates the manual pages and completion scripts from the command line's own help."""

import argparse
import re
import sys
from collections.abc import Iterable, Iterator
from itertools import groupby
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(REPOSITORY))

# The package is built from a checkout in which gossipsa need not be installed.
# ruff: noqa: E402
from gossipsa import __version__
from gossipsa.cli.command_parser import examples_of, subcommands
from gossipsa.cli.commands import COMMANDS, EXIT_STATUSES, build_parser
from gossipsa.cli.system import completion

_ENVIRONMENT = (
    ("NO_COLOR", "If set, output has no colours, even on a terminal."),
    ("STRONGSWAN_CONF", "The path of strongswan.conf, as for strongSwan itself."),
)
_FILES = (
    ("/etc/gossipsa/gossipsa.toml", "The gateway's configuration. See gossipsa.toml(5)."),
    ("/etc/gossipsa/private.key", "The gateway's private key. It never leaves the gateway."),
    ("/etc/gossipsa/identity", "The gateway's mesh identity, signed by the authority."),
    ("/etc/gossipsa/trust", "The trust list: the mesh's authorities and the revoked identities."),
    ("/etc/gossipsa/client.toml", "The optional configuration of the client agent."),
    ("/run/gossipsa/admin.sock", "The admin socket, through which commands talk to the daemon."),
    ("/var/lib/gossipsa", "The daemon's state. It contains no keys of clients."),
    ("/usr/share/doc/gossipsa", "The manual and examples."),
)


def manual_pages() -> dict[str, str]:
    """The roff source of each page, by file name."""
    parser = build_parser()
    settings = (REPOSITORY / "examples/gossipsa.toml").read_text()
    return {
        "gossipsa.8": "\n".join(_commands_page(parser)) + "\n",
        "gossipsa.toml.5": "\n".join(_settings_page(settings)) + "\n",
    }


def completions() -> dict[str, str]:
    """The completion scripts, by their paths in the Debian package."""
    return {
        "usr/share/bash-completion/completions/gossipsa": completion.bash_completion(),
        "usr/share/zsh/vendor-completions/_gossipsa": completion.zsh_completion(),
    }


def _commands_page(parser: argparse.ArgumentParser) -> Iterator[str]:
    yield _title("GOSSIPSA 8", "System administration")
    yield from (".SH NAME", r"gossipsa \- failover for IPsec gateways")
    yield from (".SH SYNOPSIS", ".B gossipsa", ".I COMMAND", ".RI [ OPTIONS ]")
    yield from (".br", r".B gossipsa \-\-version")
    yield ".SH DESCRIPTION"
    yield from _paragraphs((parser.description or "").partition("\n\n")[2])
    yield ".SH EXAMPLES"
    yield from _examples(parser)
    parsers = subcommands(parser)
    for group, commands in groupby(COMMANDS, key=lambda command: command.group):
        yield f'.SH "COMMANDS: {group.upper()}"'
        for command in commands:
            yield from _command(parsers[command.name])
    yield '.SH "EXIT STATUS"'
    yield from _definitions(EXIT_STATUSES)
    yield ".SH ENVIRONMENT"
    yield from _definitions(_ENVIRONMENT)
    yield ".SH FILES"
    yield from _definitions(_FILES)
    yield from ('.SH "SEE ALSO"', ".BR gossipsa.toml (5),", ".BR swanctl (8),", ".BR strongswan.conf (5)")


def _title(page: str, manual: str) -> str:
    return f'.TH {page} "" "gossipsa {__version__}" "{manual}"'


def _command(parser: argparse.ArgumentParser) -> Iterator[str]:
    """The subsection of one command, followed by those of its subcommands."""
    yield f'.SS "{_escaped(parser.prog)}"'
    parser.color = False  # The usage would have escape sequences if the build runs in a terminal.
    usage = " ".join(parser.format_usage().split()[1:]).replace(" [-h]", "")
    yield from (".ad l", _escaped(usage), ".ad")
    yield from _paragraphs(parser.description or "")
    yield from _definitions(
        (_invocation(action), action.help or "")
        for action in parser._actions
        if not isinstance(action, argparse._SubParsersAction | argparse._HelpAction)
    )
    yield from _examples(parser)
    for command in subcommands(parser).values():
        yield from _command(command)


def _invocation(action: argparse.Action) -> str:
    value = str(action.metavar or " | ".join(action.choices or ()) or action.dest.upper())
    return f"{', '.join(action.option_strings)} {'' if action.nargs == 0 else value}".strip()


def _paragraphs(text: str) -> Iterator[str]:
    for paragraph in text.split("\n\n"):
        yield from (".PP", _prose(paragraph))


def _definitions(rows: Iterable[tuple[object, str]]) -> Iterator[str]:
    for term, text in rows:
        yield from (".TP", f'.B "{_escaped(str(term))}"', _prose(text))


def _examples(parser: argparse.ArgumentParser) -> Iterator[str]:
    for comment, line in examples_of(parser):
        yield from (".PP", _prose(f"{comment}:"), ".RS 4", ".ad l", f'.B "{_escaped(line)}"', ".ad", ".RE")


def _prose(text: str) -> str:
    """A paragraph for roff, with the `quoted` commands in bold."""
    return re.sub(r"`([^`]*)`", r"\\fB\1\\fP", _escaped(text))


def _settings_page(settings: str) -> Iterator[str]:
    yield _title("GOSSIPSA.TOML 5", "File formats")
    yield ".SH NAME"
    yield r"gossipsa.toml \- configuration file of the gossipsa daemon"
    yield ".SH DESCRIPTION"
    yield _prose(
        "The daemon reads /etc/gossipsa/gossipsa.toml, a TOML file. `gossipsa init` creates it. "
        "Validate your changes with `gossipsa check`, and apply them with `systemctl reload gossipsa`."
    )
    yield ".PP"
    yield _prose(
        "In the annotated example below, optional settings are commented out. docs/reference/settings.md in "
        "the manual describes every setting and its default."
    )
    yield ".SH EXAMPLE"
    yield ".nf"
    yield from map(_escaped, settings.splitlines())
    yield ".fi"
    yield ".SH SEE ALSO"
    yield ".BR gossipsa (8)"


def _escaped(line: str) -> str:
    """A line of text with roff's special characters escaped."""
    escaped = line.replace("\\", r"\e").replace("-", r"\-").replace("%%", "%").replace("'", r"\(aq")
    return rf"\&{escaped}" if escaped.startswith(".") else escaped
