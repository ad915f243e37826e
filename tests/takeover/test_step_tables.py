"""The page for developers tells the steps that the code has."""

from __future__ import annotations

import re

from tests.takeover.step_tables import PAGE, with_tables

ROOT = PAGE.parents[1]


def test_steps_on_the_page_are_those_of_the_code() -> None:
    page = PAGE.read_text()
    assert page == with_tables(page), "write them anew: python -m tests.takeover.step_tables"


def test_every_file_that_the_page_names_exists() -> None:
    named = re.findall(r"`([a-z_/]+\.(?:py|pml))`", PAGE.read_text())
    places = (ROOT, ROOT / "gossipsa", ROOT / "gossipsa" / "takeover")
    assert [name for name in named if not any((place / name).exists() for place in places)] == []


def test_every_rule_that_the_code_cites_is_on_the_page() -> None:
    rules = set(re.findall(r"^\| ([JR]\d+) \|", PAGE.read_text(), flags=re.MULTILINE))
    sources = [*(ROOT / "gossipsa").rglob("*.py"), ROOT / "formal" / "takeover.pml"]
    cited = {
        rule
        for path in sources
        for words in re.findall(r"\b[Rr]ules? ([JR]\d+(?:, [JR]\d+)*)", path.read_text())
        for rule in words.split(", ")
    }
    assert cited
    assert cited <= rules
