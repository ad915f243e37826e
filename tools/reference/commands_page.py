"""docs/reference/commands.md: every command and option, from the argument parser.

argparse's own formatting differs between Python versions and terminals, so none of it is used.
"""

import argparse
from collections.abc import Iterator
from itertools import groupby

from gossipsa.cli.command_parser import examples_of, subcommands
from gossipsa.cli.commands import COMMANDS, EXIT_STATUSES, build_parser
from tools.reference.docstrings import UndocumentedError
from tools.reference.markdown import link_to, prose, slug, table

_INTRODUCTION = """
This page lists every command and option. `gossipsa COMMAND --help` and `man gossipsa` show the same text, and
`gossipsa --version` prints the version. Commands that talk to the daemon need root, because only root can
open the [admin socket](json.md#admin-socket).
"""
_OUTPUT = """
`explain`, `sessions`, `members`, `events`, `rehearse` and `doctor` answer for the whole mesh, on any gateway.
The daemon asks the other gateways, and waits for a few seconds. Gateways that do not answer, or whose version
is too old to be asked, are named on standard error. Another gateway reports a client only if the query is the
client's whole identity, the part before an `@` or a dot, or its address.

Tables have one line per row, whatever the width of the terminal, and look the same in a pipe. Control
characters in the names of clients and connections are printed as escapes such as `\\x1b`. Colour is used only
on a terminal, and the environment variable `NO_COLOR` turns it off. The wording of text output may change
between versions, so scripts should use [`--json`](json.md).
"""


def commands_page() -> Iterator[str]:
    """The blocks of the page."""
    yield "# Commands"
    yield _INTRODUCTION
    groups = {group: list(commands) for group, commands in groupby(COMMANDS, lambda each: each.group)}
    everyday = {group: commands for group, commands in groups.items() if not commands[0].is_advanced}
    yield table(
        ("Task", "Command", "Description"),
        (
            ("" if index else group, link_to(f"`{command.name}`"), prose(command.text))
            for group, commands in everyday.items()
            for index, command in enumerate(commands)
        ),
    )
    yield "Most deployments rarely need the other commands:"
    yield "\n".join(
        f"- {group}: {', '.join(link_to(f'`{command.name}`') for command in commands)}"
        for group, commands in groups.items()
        if group not in everyday
    )
    yield "## Exit status"
    yield table(("Status", "Meaning"), ((str(status), prose(text)) for status, text in EXIT_STATUSES))
    yield "## Output"
    yield _OUTPUT
    parsers = subcommands(build_parser())
    for group, commands in groups.items():
        yield f"## {group}"
        for command in commands:
            yield from _command(command.name, parsers[command.name])


def _command(name: str, parser: argparse.ArgumentParser) -> Iterator[str]:
    inner = subcommands(parser)
    hidden = (argparse._HelpAction, argparse._SubParsersAction)
    actions = [
        each for each in parser._actions if not isinstance(each, hidden) and each.help != argparse.SUPPRESS
    ]
    yield f"{'####' if ' ' in name else '###'} `{name}`"
    yield f"```text\n{' '.join(('gossipsa', name, *_usage(parser, actions)))}\n```"
    yield from map(prose, (parser.description or "").split("\n\n"))
    if actions:
        ordered = sorted(actions, key=lambda action: bool(action.option_strings))
        yield table(("Argument", "Description"), (_row(name, parser, action) for action in ordered))
    if inner:
        yield "\n".join(
            f"- [`{word}`](#{slug(f'{name} {word}')}): {prose(_summary(each))}"
            for word, each in inner.items()
        )
    if examples := "\n\n".join(f"# {comment}\n{line}" for comment, line in examples_of(parser)):
        yield f"```sh\n{examples}\n```"
    for word, each in inner.items():
        yield from _command(f"{name} {word}", each)


def _summary(parser: argparse.ArgumentParser) -> str:
    return (parser.description or "").partition("\n\n")[0]


def _usage(parser: argparse.ArgumentParser, actions: list[argparse.Action]) -> Iterator[str]:
    """The required options and the positional arguments. The table has all other options."""
    options = [action for action in actions if action.option_strings]
    if any(not action.required for action in options):
        yield "[OPTIONS]"
    yield from (_form(action) for action in options if action.required)
    for group in parser._mutually_exclusive_groups:
        if group.required:
            yield f"({' | '.join(map(_form, group._group_actions))})"
    yield from (_form(action) for action in actions if not action.option_strings)
    if subcommands(parser):
        yield "COMMAND"


def _form(action: argparse.Action) -> str:
    """An argument as it is typed, such as `--days DAYS` or `[GATEWAY]`."""
    value = str(action.metavar or "|".join(map(str, action.choices or ())) or action.dest.upper())
    forms: dict[object, str] = {0: "", "?": f"[{value}]", "*": f"[{value}...]", "+": f"{value}..."}
    return f"{', '.join(action.option_strings)} {forms.get(action.nargs, value)}".strip()


def _starts_with_choice(text: str, action: argparse.Action) -> bool:
    return text.split(maxsplit=1)[0].rstrip(":,") in (action.choices or ())


def _row(name: str, parser: argparse.ArgumentParser, action: argparse.Action) -> tuple[str, str]:
    if not action.help:
        raise UndocumentedError(f"`{_form(action)}` of `gossipsa {name}` needs a help text")
    text = action.help % {"default": action.default}
    # Program names keep their lower case.
    if not text.startswith(("charon", "gossipsa", "strongSwan")):
        text = text if _starts_with_choice(text, action) else text[0].upper() + text[1:]
    text = f"{text.removesuffix('.')}."
    for group in parser._mutually_exclusive_groups:
        others = [f"`{each.option_strings[0]}`" for each in group._group_actions if each is not action]
        if action in group._group_actions and others:
            text += f" Cannot be combined with {' or '.join(others)}."
    return f"`{_form(action)}`", prose(text)
