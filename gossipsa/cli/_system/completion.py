"""`gossipsa completion`: generates the bash and zsh completion scripts from the argument parser."""

from __future__ import annotations

import argparse
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from gossipsa.cli import commands

_FILES = frozenset({"FILE", "KEY"})
"""Placeholders of arguments that are files."""

_BASH = """# bash completion for gossipsa, written by `gossipsa completion bash`
_gossipsa() {
    local current="${COMP_WORDS[COMP_CWORD]}" previous="${COMP_WORDS[COMP_CWORD - 1]}" path="" word words=""
    for word in "${COMP_WORDS[@]:1:COMP_CWORD - 1}"; do
        case "$path $word" in
@COMMANDS@) path="$path $word" ;;
        esac
    done
    case "$path:$previous" in
@FILES@) compopt -o default; COMPREPLY=(); return ;;
    esac
    case "$path" in
@WORDS@
    esac
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
    [[ "$current" != -* && ${#COMPREPLY[@]} -eq 0 ]] && compopt -o default
}
complete -F _gossipsa gossipsa
"""

_ZSH = """#compdef gossipsa
# zsh completion for gossipsa, written by `gossipsa completion zsh`
_gossipsa() {
    local typed="" word
    local -a below options
    for word in "${words[@]:1:$((CURRENT - 2))}"; do
        case "$typed $word" in
@COMMANDS@) typed="$typed $word" ;;
        esac
    done
    case "$typed:${words[CURRENT - 1]}" in
@FILES@) _files; return ;;
    esac
    case "$typed" in
@WORDS@
    esac
    if [[ "$PREFIX" == -* ]]; then
        _describe -o option options
    elif (( $#below )); then
        _describe command below
    else
        _files
    fi
}
if [[ "$funcstack[1]" == _gossipsa ]]; then
    _gossipsa "$@"
else
    compdef _gossipsa gossipsa
fi
"""


class _Offer(NamedTuple):
    """The words that can follow a command, each with its description from `--help`."""

    path: str
    below: dict[str, str]
    """Commands and fixed choices."""
    options: dict[str, str]
    files: list[str]
    """Options that take a file name."""


def add_completion(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("shell", choices=("bash", "zsh"), help="the shell to print the script for")
    parser.set_defaults(command=_completion)


def _completion(options: argparse.Namespace) -> None:
    print(bash_completion() if options.shell == "bash" else zsh_completion(), end="")


def bash_completion() -> str:
    """The script for bash."""
    offers = tuple(_walk(commands.build_parser(), ""))
    return _fill(
        _BASH,
        offers,
        [f'        "{each.path}") words="{" ".join([*each.below, *each.options])}" ;;' for each in offers],
    )


def zsh_completion() -> str:
    """The script for zsh."""
    offers = tuple(_walk(commands.build_parser(), ""))
    return _fill(
        _ZSH,
        offers,
        [
            f'        "{each.path}") '
            f"below=({_described(each.below)}); options=({_described(each.options)}) ;;"
            for each in offers
        ],
    )


def _fill(script: str, offers: Sequence[_Offer], words: list[str]) -> str:
    known = "|".join(f'"{each.path}"' for each in offers if each.path)
    files = "|".join(f'"{each.path}:{option}"' for each in offers for option in each.files)
    return (
        script.replace("@COMMANDS@", f"            {known}")
        .replace("@FILES@", f"        {files}")
        .replace("@WORDS@", "\n".join(words))
    )


def _described(words: Mapping[str, str]) -> str:
    """The words in the `word:description` form of zsh's `_describe`."""
    return " ".join(shlex.quote(f"{word}:{text}" if text else word) for word, text in words.items())


def _walk(parser: argparse.ArgumentParser, path: str) -> Iterator[_Offer]:
    """The offers of a command and of all its subcommands."""
    offer = _Offer(path, {}, {}, [])
    commands_below: dict[str, argparse.ArgumentParser] = {}
    for action in parser._actions:
        offer.options.update(dict.fromkeys(action.option_strings, action.help or ""))
        if action.metavar in _FILES:
            offer.files.extend(action.option_strings)
        if isinstance(action, argparse._SubParsersAction):
            commands_below = dict(action.choices)
            offer.below.update((each.dest, each.help or "") for each in action._choices_actions)
        elif action.choices and not action.option_strings:
            offer.below.update(dict.fromkeys(map(str, action.choices), ""))
    yield offer
    for name, command in commands_below.items():
        yield from _walk(command, f"{path} {name}")
