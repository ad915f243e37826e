"""Reverses setup's edits of a strongSwan file, and keeps the operator's later ones. No IO.

Restoring the whole backup would bring back users and secrets that were removed since.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from difflib import SequenceMatcher, unified_diff

from gossipsa.backends.strongswan.files.configuration_file import Setting, parse_statements
from gossipsa.cli.setup.backup import Edit
from gossipsa.cli.setup.plan.settings_edit import remove_section

_MARKER = re.compile(r"# Pool (\S+) is now in strongswan\.d/gossipsa\.conf\.")
_LIST = re.compile(r"(.*\b(local_addrs|left|right|pools|leftsourceip|rightsourceip)\s*=)([^#}]*)")
_SECRET = re.compile(r'(?i)((?:secret|pin|password)\s*=\s*)(?:"(?:[^"\\]|\\[\s\S])*"|[^\n])*')


def reverse(edits: Sequence[Edit], text: str, ours: Collection[str]) -> str:
    """The text without the edits. A line that was changed again since stays as it is.

    Args:
        ours: the service addresses and the names of the ha pools, by which unrecorded edits are recognised.
    """
    for edit in reversed(edits):
        after = _presumed_result(edit.before, text, ours) if edit.after is None else edit.after
        text = _reverse_one(edit.before, after, text)
    return text


def difference(old: str, new: str) -> list[str]:
    """The lines that differ, as in a unified diff, without the values of secrets."""
    hidden = [_SECRET.sub(r"\1(hidden)", each).splitlines() for each in (old, new)]
    return list(unified_diff(hidden[0], hidden[1], n=0, lineterm=""))[2:]


def _reverse_one(before: str, after: str, text: str) -> str:
    old, new, lines = (each.split("\n") for each in (before, after, text))
    places = {-1: -1}
    for start, found, count in SequenceMatcher(None, new, lines).get_matching_blocks():
        places.update((start + step, found + step) for step in range(count))
    for start, end, original in reversed(list(_changes(new, old))):
        place = places.get(start)
        # Lines that setup deleted return only between their two former neighbours.
        needed = range(start, end) if end > start else (start - 1, start)
        if place is not None and all(places.get(each) == place + each - start for each in needed):
            lines[place : place + end - start] = original
    return "\n".join(lines)


def _changes(first: list[str], second: list[str]) -> Iterator[tuple[int, int, list[str]]]:
    """The ranges of the first lines that differ, each with its replacement."""
    for kind, start, end, other_start, other_end in SequenceMatcher(None, first, second).get_opcodes():
        if kind != "equal":
            yield start, end, second[other_start:other_end]


def _presumed_result(before: str, text: str, ours: Collection[str]) -> str:
    """What version 0.4.0 made of a file, judging by the traces in its present text."""
    marked = [each for each in _MARKER.findall(text) if each not in _MARKER.findall(before)]
    gone = [each for each in _pools(before) if each not in _pools(text)]
    renamed = (each for each in marked if each not in gone)
    for pool in gone:
        if name := pool if pool in marked else next(renamed, ""):
            comment = f"Pool {name} is now in strongswan.d/gossipsa.conf."
            before = remove_section(before, ("pools", pool), comment=comment)
    lines = before.split("\n")
    for start, end, present in list(_changes(lines, text.split("\n"))):
        for index in range(start, end):
            lines[index] = next(
                (each for each in present if _is_ours(lines[index], each, ours)), lines[index]
            )
    return "\n".join(lines)


def _is_ours(old: str, new: str, ours: Collection[str]) -> bool:
    """True if two lines set the same list, and all that the second adds is gossipsa's."""
    first, second = _LIST.match(old), _LIST.match(new)
    if first is None or second is None or first[1] != second[1]:
        return False
    had, has = ({*re.findall(r'[^\s,"%]+', each[3])} for each in (first, second))
    # setup replaces pools, but only ever adds addresses.
    return (
        bool(has - had) and has - had <= {*ours} and (had < has or first[2].endswith(("pools", "sourceip")))
    )


def _pools(text: str) -> list[str]:
    paths = (each.path for each in parse_statements(text) if isinstance(each, Setting))
    return [path[1] for path in paths if path[::2] == ("pools", "addrs")]
