"""Every command, flag, setting, JSON field, request, event and metric of the previous release still exists.

The reference is generated from the code, so its tables are an inventory of what programs can rely on.
"""

import re
from pathlib import Path

import pytest

from tests.releases.earlier_release import LATEST
from tools.reference.pages import render

_PINNED_COLUMNS = ("Type", "Label", "Answer", "Other fields")
_ANNOUNCED = ("`gossipsa_counter_dumps_total`", "`gossipsa_counter_dumps_failed_total`", "`message-withheld`")
"""The names whose removal the changelog lists. Empty it after a release."""
_MARKUP = re.compile(r"<a id=[^>]*></a>|(?<=\])\([^)]*\)")


def facts(page: str, *, by_section: bool) -> set[str]:
    """The name in each table row, alone and with its type, labels and arguments. Lists may grow."""
    found = set()
    section = ""
    for block in _MARKUP.sub("", page).split("\n\n"):
        if block.startswith("##") and by_section:
            found.add(section := block.lstrip("# "))
        if not block.startswith("| "):
            continue
        headings, _, *rows = (line[2:-2].split(" | ") for line in block.splitlines())
        for row in (row for row in rows if row[0].startswith("`")):
            found.add(name := f"{section} {row[0]}")
            for heading, cell in zip(headings, row, strict=True):
                if heading in _PINNED_COLUMNS and cell:
                    found.update(f"{name}: {each}" for each in re.findall("`.*?`", cell) or [cell])
    return found


@pytest.mark.parametrize("page", ["commands.md", "settings.md", "json.md", "events.md", "metrics.md"])
def test_documented_names_and_types_are_kept(page: str, tmp_path: Path) -> None:
    LATEST.unpack(tmp_path, "docs/reference")
    by_section = page in ("commands.md", "settings.md", "json.md")
    released = facts((tmp_path / "docs/reference" / page).read_text(), by_section=by_section)
    assert len(released) > 50
    current = facts(render(page), by_section=by_section)
    # A field that is never null any more breaks no reader.
    lost = released - current - {f"{each} or null" for each in current}
    assert sorted(each for each in lost if not each.strip().startswith(_ANNOUNCED)) == []


@pytest.mark.parametrize(
    ("old", "new", "is_kept"),
    [
        ("Its state", "The state", True),
        ("`down`", "`down`, `gone`", True),
        (", `down`", "", False),
        ("`age`", "`age_s`", False),
        ("integer", "integer or null", False),
        ("Member", "Client", False),
    ],
)
def test_only_breaking_changes_lose_a_fact(old: str, new: str, is_kept: bool) -> None:
    page = (
        "## Member\n\n| Field | Type | Description |\n| --- | --- | --- |\n"
        "| `state` | one of `up`, `down` | Its state |\n| `age` | integer |  |"
    )
    assert (facts(page, by_section=True) <= facts(page.replace(old, new), by_section=True)) == is_kept
