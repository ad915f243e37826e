"""`gossipsa completion`: the bash and zsh completion scripts, which shtab derives from the parser."""

import argparse
from pathlib import Path

import shtab

from gossipsa.cli.command_parser import all_parsers, describe, subcommands
from gossipsa.cli.commands import build_parser

_ZSH = """#compdef gossipsa
_gossipsa() {
%s
(( compstate[nmatches] )) || _files
}
if [[ $funcstack[1] == _gossipsa ]]; then _gossipsa "$@"; else compdef _gossipsa gossipsa; fi
"""
"""shtab's script cannot be loaded with `source`. Inside a function it can, and from `fpath` too."""


def add_completion(parser: argparse.ArgumentParser) -> None:
    describe(
        parser,
        "The Debian package installs both scripts.",
        examples=[
            ("Enable completion in the current bash", "source <(gossipsa completion bash)"),
            ("Enable completion in the current zsh", "source <(gossipsa completion zsh)"),
        ],
    )
    parser.add_argument("shell", choices=("bash", "zsh"), help="the shell to print the script for")
    parser.set_defaults(command=_completion)


def _completion(options: argparse.Namespace) -> None:
    print(bash_completion() if options.shell == "bash" else zsh_completion(), end="")


def bash_completion() -> str:
    """The script for bash. Where it offers nothing, bash completes file names itself."""
    root = build_parser()
    for parser in all_parsers(root):
        if not subcommands(parser):
            # After the last argument, offer the options even before a dash is typed.
            parser.add_argument("options", nargs="*", choices=list(parser._option_string_actions))
    return f"{shtab.complete(root, 'bash')}\ncompopt -o default gossipsa\n"


def zsh_completion() -> str:
    """The script for zsh. Where shtab offers nothing, it completes file names."""
    root = build_parser()
    for action in (action for parser in all_parsers(root) for action in parser._actions):
        if action.type in (Path, None) and not action.choices:
            # Texts too: a token or a request may be given as a file.
            action.complete = shtab.FILE  # type: ignore[attr-defined]
        if action.option_strings and action.metavar:
            # shtab passes this to `_arguments`, where a colon ends it and a leading one makes it optional.
            action.metavar = (":" if action.nargs == "?" else "") + str(action.metavar).replace(":", r"\:")
    return _ZSH % shtab.complete(root, "zsh")
