"""Reads the steps of a manual page: the commands to type, and the files to write or edit.

A `console` block holds commands after prompts such as `amsterdam#`; its other lines are sample output. Any
other block is a file if one of its first two lines is a comment such as `# /etc/ipsec.conf on north`, and a
`diff` block is an edit of the file that it names in the same way. A file `on each gateway` is shown with
the values of the first gateway; the page's table, if it has one, gives those of the others.
A relative path starts in the operator's home directory.
"""

import dataclasses
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

DOCS = Path(__file__).parents[3] / "docs"

_PART = re.compile(r"^(#{2,3}) (?:\d+\. )?([^\n]+)$|^```(\w*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
_COMMAND = re.compile(r"^([a-z]+\d?)[$#] ((?:.*\\\n)*.+)$", re.MULTILINE)
_FILE = re.compile(r"(?:#!.*\n)?(?:#|!|---) (\S*/\S+) on (.+)\n")


@dataclasses.dataclass(frozen=True)
class Command:
    host: str
    text: str


@dataclasses.dataclass(frozen=True)
class File:
    host: str
    path: str
    text: str


@dataclasses.dataclass(frozen=True)
class Edit:
    """Replaces pieces of a file, each of which occurs in it exactly once."""

    host: str
    path: str
    replacements: tuple[tuple[str, str], ...]

    def apply(self, text: str) -> str:
        for old, new in self.replacements:
            if text.count(old) != 1:
                raise ValueError(f"{self.path} on {self.host} has this {text.count(old)} times:\n{old}")
            text = text.replace(old, new)
        return text


Step = Command | File | Edit


def read_page(name: str, gateways: Sequence[str], *, skip: str = "") -> dict[str, list[Step]]:
    """Return the steps of a page by the heading of their section, without its number.

    Args:
        skip: the heading of subsections that describe an alternative.
    """
    text = (DOCS / f"{name}.md").read_text()
    values = _values(text, gateways)
    sections: dict[str, list[Step]] = {}
    section = subsection = ""
    for level, heading, language, block in _PART.findall(text):
        if heading:
            section, subsection = (heading, "") if level == "##" else (section, heading)
        elif not skip or subsection != skip:
            for step in _steps(language, block, values):
                sections.setdefault(section, []).append(step)
    return sections


def _values(text: str, gateways: Sequence[str]) -> dict[str, dict[str, str]]:
    """Return for each gateway what takes the place of each value of the first one."""
    table = re.search(
        rf"^\|[^|]*\| {' [|] '.join(gateways)} \|\n\|[-|]+\|\n((?:\|.*\n)+)", text, re.MULTILINE
    )
    rows = [re.findall(r"\| `([^`]+)`", row) for row in table[1].splitlines()] if table else []
    return {name: {row[0]: row[column] for row in rows} for column, name in enumerate(gateways)}


def _steps(language: str, block: str, values: dict[str, dict[str, str]]) -> Iterator[Step]:
    if language == "console":
        yield from (Command(host, text) for host, text in _COMMAND.findall(block))
    elif named := _FILE.match(block):
        path, where = str(Path("/root", named[1])), named[2]
        for host in values if where == "each gateway" else [where]:
            text = _adapt(block, values[host]) if where == "each gateway" else block
            yield Edit(host, path, _hunks(text)) if language == "diff" else File(host, path, text)


def _adapt(text: str, values: dict[str, str]) -> str:
    if not values:
        return text
    pattern = "|".join(map(re.escape, values))
    return re.sub(rf"(?<![\w.])(?:{pattern})(?![\w.])", lambda found: values[found[0]], text)


def _hunks(diff: str) -> tuple[tuple[str, str], ...]:
    hunks = [hunk.splitlines() for hunk in diff.partition("\n")[2].split("@@\n")]

    def side(lines: list[str], other: str) -> str:
        return "".join(f"{line[1:]}\n" for line in lines if not line.startswith(other))

    return tuple((side(lines, "+"), side(lines, "-")) for lines in hunks if lines)
