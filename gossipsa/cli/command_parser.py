"""The argument parser of all commands: help with examples, and suggestions for mistyped words."""

import argparse
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NoReturn
lazy import difflib
lazy import textwrap

from gossipsa.plain_text import plain

EXIT_USAGE = 2
_COLUMNS, _COLUMNS_MAX = 80, 110
_EXAMPLES = "examples:"
_SIMILARITY_MIN = 0.7

# Every command builds a parser, and few print help or an error: import what those need only then.


def describe(parser: argparse.ArgumentParser, *paragraphs: str, examples: Iterable[tuple[str, str]]) -> None:
    """Give a command its help. The manual page and the reference use the same text.

    Args:
        paragraphs: they follow the one-line summary from the table of commands.
        examples: a comment and a command line for each.
    """
    parser.description = "\n\n".join(filter(None, (parser.description, *paragraphs)))
    parser.epilog = f"{_EXAMPLES}\n" + "\n\n".join(f"  # {comment}\n  {line}" for comment, line in examples)


def examples_of(parser: argparse.ArgumentParser) -> list[tuple[str, str]]:
    """The examples that `describe` was given."""
    return re.findall(r"  # (.+)\n  (.+)", parser.epilog or "")


def subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    """The parsers of a command's subcommands, by name."""
    actions = (each for each in parser._actions if isinstance(each, argparse._SubParsersAction))
    return {name: inner for action in actions for name, inner in action.choices.items()}


def all_parsers(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """A parser, followed by those of its subcommands at every level."""
    yield parser
    for inner in subcommands(parser).values():
        yield from all_parsers(inner)


class CommandParser(argparse.ArgumentParser):
    """A parser whose usage errors say what to type instead.

    Attributes:
        groups: names of subcommands by heading. If set, the help lists the subcommands in these groups.
        advanced: further subcommands by heading, of which the help gives only the names.
        suggestions: returns words that are not subcommands, each with what to type instead.
    """

    def __init__(self, **settings: Any) -> None:
        super().__init__(**{**settings, "allow_abbrev": False, "formatter_class": _Formatter})
        self.groups: Mapping[str, Sequence[str]] = {}
        self.advanced: Mapping[str, Sequence[str]] = {}
        self.suggestions: Callable[[], Mapping[str, str]] = dict
        self._typed: Sequence[str] = ()

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """Parse the arguments. Unknown ones are refused here, to show this command's usage."""
        self._typed = sys.argv[1:] if args is None else list(args)
        if not self._typed and self._subcommands():
            self.print_help(sys.stderr)
            self.exit(EXIT_USAGE)
        options, unknown = super().parse_known_args(args, namespace)
        if unknown:
            self.error(f"unexpected argument '{unknown[0]}'")
        return options, unknown

    def error(self, message: str) -> NoReturn:
        """Print a usage error and exit. A mistyped option is reported instead of its consequences."""
        message = next(self._unknown_options(), message)
        self.print_usage(sys.stderr)
        hint = f"Run `{self.prog} --help` for {'all commands' if self._subcommands() else 'examples'}."
        self.exit(EXIT_USAGE, f"{self.prog}: error: {plain(message)}\n{hint}\n")

    def format_help(self, formatter: argparse.HelpFormatter | None = None) -> str:
        """The help text, with the subcommands in their groups if there are groups."""
        if not self.groups:
            return super().format_help(formatter)
        formatter = formatter or self._get_formatter()
        formatter.add_usage(self.usage, self._actions, [])
        formatter.add_text(self.description)
        summaries = {each.dest: each for action in self._subcommands() for each in action._choices_actions}
        sections = {title: [summaries[name] for name in names] for title, names in self.groups.items()}
        sections["Advanced commands"] = [
            argparse.Action([], dest=f"{title}:", help=", ".join(names))
            for title, names in self.advanced.items()
        ]
        sections["Options"] = [action for action in self._actions if action.option_strings]
        for title, actions in sections.items():
            formatter.start_section(title)
            formatter.add_arguments(actions)
            formatter.end_section()
        formatter.add_text((self.epilog or "").replace(_EXAMPLES, _EXAMPLES.capitalize(), 1))
        return formatter.format_help()

    def _check_value(self, action: argparse.Action, value: Any) -> None:
        if action.choices is None or value in action.choices:
            return
        choices = [str(choice) for choice in action.choices]
        if isinstance(action, argparse._SubParsersAction):
            raise argparse.ArgumentError(None, f"unknown command '{value}'.{self._suggest(value, choices)}")
        similar = _most_similar(value, choices)
        hint = f"Did you mean `{similar}`?" if similar else f"Choose from: {', '.join(choices)}."
        raise argparse.ArgumentError(action, f"invalid choice '{value}'. {hint}")

    def _suggest(self, typed: str, commands: Sequence[str]) -> str:
        meant = {**self.suggestions(), **{command: command for command in commands}}
        similar = _most_similar(typed, meant)
        return f" Did you mean `{self.prog} {meant[similar]}`?" if similar else ""

    def _unknown_options(self) -> Iterator[str]:
        """A message for each option that was typed and that this command does not have."""
        known = self._option_string_actions
        for word in self._typed:
            if word == "--" or (self._subcommands() and not word.startswith("-")):
                return
            option = word.partition("=")[0]
            if not option.startswith("-") or not option.lstrip("-")[:1].isalpha() or option in known:
                continue
            names = {name.lstrip("-"): name for name in known if name.startswith("--")}
            if similar := _most_similar(option.lstrip("-"), names):
                yield f"unknown option '{option}'. Did you mean `{names[similar]}`?"
            elif self._subcommands():
                yield f"unknown option '{option}'. Options follow the command: {self.prog} COMMAND {option}"
            else:
                yield f"unknown option '{option}'"

    def _subcommands(self) -> list[argparse._SubParsersAction[Any]]:
        return [action for action in self._actions if isinstance(action, argparse._SubParsersAction)]


class _Formatter(argparse.HelpFormatter):
    """Keeps paragraphs and examples, and never breaks a line inside an option or a path."""

    def __init__(self, prog: str) -> None:
        super().__init__(prog, width=min(_columns(), _COLUMNS_MAX) - 2)

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        if text.lower().startswith(_EXAMPLES):
            return text
        paragraphs = (self._split_lines(paragraph, width) for paragraph in text.split("\n\n"))
        return "\n\n".join("\n".join(indent + line for line in lines) for lines in paragraphs)

    def _split_lines(self, text: str, width: int) -> list[str]:
        return textwrap.wrap(" ".join(text.split()), width, break_on_hyphens=False, break_long_words=False)


def _most_similar(typed: str, words: Iterable[str]) -> str | None:
    """The word that was probably meant: the only one that starts with the typed text, or the closest."""
    typed, known = typed.lower(), list(words)
    longer = [word for word in known if word.startswith(typed)]
    if len(longer) == 1:
        return longer[0]
    return next(iter(difflib.get_close_matches(typed, known, n=1, cutoff=_SIMILARITY_MIN)), None)


def _columns() -> int:
    """The terminal's width. argparse would ask `shutil`, which imports three compression libraries."""
    given = os.environ.get("COLUMNS", "")
    if given.isdecimal() and int(given):
        return int(given)
    try:
        return os.get_terminal_size().columns or _COLUMNS
    except OSError:
        return _COLUMNS
