"""The internals pages match the code: states, rule labels and paths."""

import re

from gossipsa.core.failover.state.states import TRANSITIONS
from tests.core.failover.step_tables import PAGE, with_tables
from tests.product_files import product_files

ROOT = PAGE.parents[2]


def test_steps_on_the_page_are_those_of_the_code() -> None:
    page = PAGE.read_text()
    assert page == with_tables(page), "regenerate them: python -m tests.core.failover.step_tables"


def test_diagrams_show_only_transitions_that_exist() -> None:
    drawn = set(re.findall(r"^    (\w+) --> (\w+): (.+)$", PAGE.read_text(), flags=re.MULTILINE))
    existing = {
        (state.value, after.value, event.value)
        for state, events in TRANSITIONS.items()
        for event, after in events.items()
    }
    assert drawn
    assert drawn <= existing


def test_every_path_that_the_pages_name_exists() -> None:
    pages = "".join(page.read_text() for page in PAGE.parent.glob("*.md"))
    named = re.findall(r"`((?:gossipsa|sim|formal|tests)/[\w/.]+)`", pages)
    assert named
    assert [name for name in named if not (ROOT / name).exists()] == []


def test_every_module_that_the_architecture_names_exists() -> None:
    named = re.findall(r"`((?:\w+/)+\w+\.py)`", PAGE.with_name("architecture.md").read_text())
    assert named
    assert [name for name in named if not (ROOT / "gossipsa" / name).exists()] == []


def test_every_rule_that_the_code_cites_is_on_the_page() -> None:
    rules = set(re.findall(r"^\| ([JR]\d+) \|", PAGE.read_text(), flags=re.MULTILINE))
    sources = [*product_files(), ROOT / "formal" / "takeover.pml"]
    cited = {
        rule
        for path in sources
        for words in re.findall(r"\b[Rr]ules? ([JR]\d+(?:, [JR]\d+)*)", path.read_text())
        for rule in words.split(", ")
    }
    assert cited
    assert cited <= rules
