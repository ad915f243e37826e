"""docs/reference is up to date, and covers everything that the program offers."""

import argparse
import ast
import re
from collections.abc import Iterator

import pytest

from gossipsa.cli.command_parser import subcommands
from gossipsa.cli.commands import build_parser
from gossipsa.daemon.events.event_catalogue import EVENTS, GROUPS
from tests.product_files import product_files
from tools.reference.json_outputs import OUTPUTS
from tools.reference.pages import DIRECTORY, PAGES, render

SOURCES = product_files()
_EVENT_NAME = re.compile(r"[a-z]+(-[a-z]+)*")


@pytest.mark.parametrize("name", PAGES)
def test_page_is_up_to_date(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "37")
    assert (DIRECTORY / name).read_text(encoding="utf-8") == render(name), "run `make reference`"


@pytest.mark.parametrize("name", sorted(set(PAGES) - {"python.md"}))
def test_page_names_nothing_of_the_python_code(name: str) -> None:
    source = "\n".join(file.read_text() for file in SOURCES)
    classes = set(re.findall(r"^class ([A-Z][a-z]+[A-Z]\w+)", source, re.MULTILINE))
    page = (DIRECTORY / name).read_text(encoding="utf-8")
    assert set(re.findall(r"\w+", page)) & classes == set()
    assert re.findall(r"\w+\.py\b|\bNone\b|\b(?!monotonic)\w+_ns\b", page) == []


def _commands(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    for inner in subcommands(parser).values():
        yield inner
        yield from _commands(inner)


def test_every_command_with_json_has_its_section() -> None:
    with_json = {
        parser.prog.removeprefix("gossipsa ")
        for parser in _commands(build_parser())
        if "--json" in parser._option_string_actions
    }
    # These are modes of a command, not commands of the parser.
    modes = {"client status": "client", "rehearse --for-real": "rehearse", "status --safe-to-stop": "status"}
    assert with_json == {modes.get(name, name) for name in OUTPUTS}


def _reported_names(tree: ast.AST) -> Iterator[str]:
    """The string literals that are passed as an event's name, or assigned to a variable for one."""
    for node in ast.walk(tree):
        values: list[ast.expr] = []
        if isinstance(node, ast.Call):
            values = [keyword.value for keyword in node.keywords if keyword.arg == "event"]
            if getattr(node.func, "attr", getattr(node.func, "id", "")) in (
                "report",
                "report_failures",
                "RareReport",
            ):
                values += node.args[:1]
        elif isinstance(node, ast.Assign) and getattr(node.targets[0], "id", "").lower() == "event":
            values = [node.value]
        while values:
            value = values.pop()
            if isinstance(value, ast.IfExp):
                values += [value.body, value.orelse]
            elif isinstance(value, ast.Constant) and _EVENT_NAME.fullmatch(str(value.value)):
                yield str(value.value)


def test_catalogue_has_exactly_the_events_that_the_code_reports() -> None:
    sources = (
        text for file in SOURCES if re.search(r"\breport\w*\(|Report\(|event=", text := file.read_text())
    )
    reported = {name for text in sources for name in _reported_names(ast.parse(text))}
    # `log` marks a free-form message of a logger.
    assert reported - {"log"} == set(EVENTS)
    assert sum(map(len, GROUPS.values())) == len(EVENTS)


def test_every_warning_and_error_says_what_to_do() -> None:
    assert [
        kind.name for kind in EVENTS.values() if kind.level in ("warning", "error") and not kind.action
    ] == []


def test_rekey_after_takeover_is_not_shown_as_a_default_that_can_be_written() -> None:
    (row,) = (line for line in render("settings.md").splitlines() if "takeover-rekey_after_takeover" in line)
    assert "| not set |" in row
    assert "Writing `true` differs from leaving the key out" in row
