"""Every link in the manual, and every manual page that a message or a shipped file names, exists."""

import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from urllib.parse import unquote

from tools.reference.markdown import slug

ROOT = Path(__file__).parents[2]
_FENCED = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
_CODE = re.compile(r"`[^`\n]*`")
_LINK = re.compile(r"""\]\(([^)\s]+)[^)]*\)|^\[[^\]]+\]: +(\S+)$|\b(?:href|src)="([^"]+)\"""", re.MULTILINE)
_NAMED_PAGE = re.compile(r"(?:docs|examples)/[\w/-]+\.(?:md|png|svg)(?:#[\w-]+)?")
_JOINED_LITERALS = re.compile(r'"\n\s*f?"')


@cache
def anchors(page: Path) -> frozenset[str]:
    """The anchors of a page: explicit ones, and those that GitHub and GitLab give its headings."""
    text = _FENCED.sub("", page.read_text(encoding="utf-8"))
    found = set(re.findall(r'<a (?:id|name)="([^"]+)"', text))
    seen: Counter[str] = Counter()
    for heading in re.findall(r"^#+ (.+)$", text, re.MULTILINE):
        name = slug(re.sub(r"</?a\b[^>]*>|(?<=\])\([^)]*\)", "", heading))
        found.add(f"{name}-{seen[name]}" if seen[name] else name)
        seen[name] += 1
    return frozenset(found)


def exists(link: str, *, start: Path) -> bool:
    """True if a link from the file `start` leads to a file, and to an anchor in it if it names one."""
    path, _, anchor = unquote(link).partition("#")
    target = (start.parent / path).resolve() if path else start
    return target.exists() and (not anchor or (target.suffix == ".md" and anchor in anchors(target)))


def broken_links(page: Path) -> Iterator[str]:
    text = _CODE.sub("", _FENCED.sub("", page.read_text(encoding="utf-8")))
    for link in map("".join, _LINK.findall(text)):
        if not re.match(r"[a-z]+:", link) and not exists(link, start=page):
            yield link


def _files(*directories: str) -> list[Path]:
    found = (file for directory in directories for file in (ROOT / directory).rglob("*"))
    return sorted(file for file in found if file.is_file() and file.suffix not in (".pyc", ".png"))


def test_links_lead_somewhere() -> None:
    pages = [*ROOT.glob("*.md"), *(file for file in _files("docs", "examples") if file.suffix == ".md")]
    assert [f"{page.relative_to(ROOT)}: {link}" for page in pages for link in broken_links(page)] == []


def test_pages_named_in_messages_and_shipped_files_exist() -> None:
    files = [*ROOT.glob("*.md"), *_files("gossipsa", "examples", "packaging", "docs", "sim", "formal")]
    missing = [
        f"{file.relative_to(ROOT)}: {path}"
        for file in files
        for path in _NAMED_PAGE.findall(_JOINED_LITERALS.sub("", file.read_text("utf-8", "replace")))
        if not exists(path, start=ROOT / "README.md")
    ]
    assert missing == []


def test_broken_links_are_found(tmp_path: Path) -> None:
    (tmp_path / "other.md").write_text(
        '# `[mesh]` keys\n## Twice\n## Twice\n<a id="x"></a>\n```\n# no\n```\n'
    )
    page = tmp_path / "page.md"
    page.write_text(
        "# Top\n[a](other.md#mesh-keys) [b](other.md#twice-1) [c](other.md#x) [d](#top) `[e](code.md)`\n"
        '[f](https://example.net/x) [g](other.md#no) [`h`](gone.md) [i](#bottom) <img src="gone.png">\n'
    )
    assert list(broken_links(page)) == ["other.md#no", "gone.md", "#bottom", "gone.png"]
