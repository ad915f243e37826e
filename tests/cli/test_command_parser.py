"""The help of every command, the suggestions for mistyped words, and the manual pages."""

import argparse
import runpy
import shlex
import shutil
import subprocess
from pathlib import Path

import pytest

from gossipsa.cli.command_parser import all_parsers, examples_of, subcommands
from gossipsa.cli.commands import COMMANDS, SYNONYMS, build_parser, main

REPOSITORY = Path(__file__).parents[2]
EXIT_USAGE = 2


def exit_status(*arguments: str) -> object:
    with pytest.raises(SystemExit) as raised:
        main(arguments)
    return raised.value.code


def test_every_command_has_examples_and_describes_every_argument() -> None:
    for parser in all_parsers(build_parser()):
        assert "examples:\n  # " in parser.format_help().lower(), parser.prog
        for action in parser._actions:
            assert action.help or isinstance(action, argparse._SubParsersAction), (parser.prog, action.dest)


def test_every_example_is_a_valid_command_line() -> None:
    parser = build_parser()
    for command in all_parsers(parser):
        for _, line in examples_of(command):
            arguments = line.partition("gossipsa ")[2].partition(" > ")[0].removesuffix(")")
            assert parser.parse_args(shlex.split(arguments)).command, line


def test_help_lists_every_command_under_its_task(capsys: pytest.CaptureFixture[str]) -> None:
    assert exit_status("--help") == 0
    shown = capsys.readouterr().out
    sections = dict(section.partition(":\n")[::2] for section in shown.split("\n\n"))
    advanced = sections["Advanced commands"].replace(",", " ").split()
    for command in COMMANDS:
        assert (command.name in advanced) == command.is_advanced
        assert command.is_advanced or f"\n  {command.name} " in f"\n{sections[command.group]}"
    assert sum(not command.is_advanced for command in COMMANDS) <= 14
    assert shown.index("  demo ") < shown.index("  status ") < shown.index("ha-guard")
    assert exit_status() == EXIT_USAGE
    assert capsys.readouterr().err == shown


def test_help_is_also_a_command(capsys: pytest.CaptureFixture[str]) -> None:
    assert exit_status("help", "authority", "admit") == 0
    assert capsys.readouterr().out.startswith("usage: gossipsa authority admit")


@pytest.mark.parametrize(
    ("typed", "advice"),
    [
        ("stauts", "Did you mean `gossipsa status`?"),
        ("admit", "Did you mean `gossipsa authority admit`?"),
        ("peers", "Did you mean `gossipsa members`?"),
        ("authority revok", "Did you mean `gossipsa authority revoke`?"),
        ("drain --wiat", "Did you mean `--wait`?"),
        ("authority init --mseh vpn", "Did you mean `--mesh`?"),
        ("addresses mvoe", "Did you mean `move`?"),
        ("completion fish", "Choose from: bash, zsh."),
        ("--json status", "Options follow the command"),
        ("members gw1", "Run `gossipsa members --help` for examples."),
        ("\x1b[2J", "unknown command '\\x1b[2J'"),
    ],
)
def test_usage_error_says_what_to_type(typed: str, advice: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert exit_status(*typed.split()) == EXIT_USAGE
    assert advice in capsys.readouterr().err


@pytest.mark.parametrize("typed", ["enroll", "authority enrollment-key"])
def test_american_spelling_is_accepted(typed: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert exit_status(*typed.split(), "--help") == 0
    assert capsys.readouterr().out.startswith(f"usage: gossipsa {typed.replace('ll', 'l')} ")


def test_every_subcommand_is_suggested_without_its_command(capsys: pytest.CaptureFixture[str]) -> None:
    commands = subcommands(build_parser())
    for name, parser in commands.items():
        for word in subcommands(parser).keys() - commands.keys():
            assert exit_status(word) == EXIT_USAGE
            assert f"Did you mean `gossipsa {name} {word}`?" in capsys.readouterr().err


def test_synonyms_lead_to_real_commands() -> None:
    assert set(SYNONYMS.values()) <= {"--version", *(command.name for command in COMMANDS)}


@pytest.mark.skipif(shutil.which("groff") is None, reason="needs groff")
def test_manual_pages_format_without_warnings_and_have_every_option() -> None:
    pages = runpy.run_path(str(REPOSITORY / "packaging/manual_pages.py"))["manual_pages"]()
    shown = {}
    for name, source in pages.items():
        groff = ["groff", "-k", "-man", "-ww", "-Tascii", "-P-cbou", "-rHY=0"]
        done = subprocess.run(groff, input=source, capture_output=True, text=True, check=True)
        assert done.stderr == "", name
        shown[name] = done.stdout
    for parser in all_parsers(build_parser()):
        for word in {parser.prog, *parser._option_string_actions} - {"-h", "--help"}:
            assert word in shown["gossipsa.8"]


def test_manual_pages_are_the_same_when_built_in_a_colour_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    manual_pages = runpy.run_path(str(REPOSITORY / "packaging/manual_pages.py"))["manual_pages"]
    monkeypatch.setenv("PYTHON_COLORS", "0")
    uncoloured = manual_pages()
    monkeypatch.setenv("PYTHON_COLORS", "1")
    assert manual_pages() == uncoloured
