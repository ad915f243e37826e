"""Small pieces of Markdown."""

import posixpath
import re
from collections.abc import Iterable, Sequence

_CODE = re.compile(r"(`[^`]*`)")
_MANUAL_PATH = re.compile(r"(?<![\w/])(?:docs|examples)/[\w/-]+\.md(?:#[\w-]+)?")


def prose(text: str) -> str:
    """A text from the code as one line of Markdown, with links for the manual pages that it names."""
    parts = _CODE.split(" ".join(text.split()))
    for index in range(0, len(parts), 2):
        parts[index] = _MANUAL_PATH.sub(_manual_link, re.sub(r"([<*])", r"\\\1", parts[index]))
    return "".join(parts)


def _manual_link(path: re.Match[str]) -> str:
    return f"[{path[0]}]({posixpath.relpath(path[0], 'docs/reference')})"


def table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """A table. The cells are Markdown."""
    lines = [headings, ["---"] * len(headings), *rows]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def anchored(name: str, anchor: str = "") -> str:
    """A name in code style that can be linked to, by default under that name."""
    return f'<a id="{anchor or name}"></a>`{name}`'


def slug(heading: str) -> str:
    """The anchor that GitHub and GitLab give a heading."""
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def link_to(heading: str) -> str:
    """A link to a heading on the same page."""
    return f"[{heading}](#{slug(heading)})"


def code_list(names: Iterable[str]) -> str:
    """Names in code style, separated by commas."""
    return ", ".join(f"`{name}`" for name in names)
