"""Marks: lines of the core that a run must come to, or nobody can say that it tested them.

A schedule is a seed and times, and any change of the core can move its moment away. So it names what it is
kept for: a piece of text that is in one line of the core, such as `client-astray` or
`handover.left_by(sender)`. The line of a condition stands for what the condition guards. Or it names an
entry of the table of states, such as `recalling + disowned`.

A line can be left out, too: a rule that no schedule misses may be superfluous.
"""

from __future__ import annotations

import ast
import difflib
import importlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import CodeType, FunctionType

import gossipsa
from gossipsa.takeover.case import Case
from gossipsa.takeover.cases import Cases
from gossipsa.takeover.states import TRANSITIONS, Event
from sim.mutations.mutation import patched

_ROOT = Path(gossipsa.__file__).parent
_FOLDERS = (
    "core",
    "takeover",
    "calls",
    "message_ids",
    "moves",
    "restart",
    "leases",
    "movability",
    "replication",
    "addresses",
    "tickets",
    "swim",
    "mesh",
)
_NOTE = "_reached_by_a_run"
_ENTRIES = {
    f"{state.value} + {event.value}": (state, event) for state, row in TRANSITIONS.items() for event in row
}


class MarkError(Exception):
    """A mark names no line of the core, or more than one."""


@dataclass(frozen=True, slots=True)
class _Line:
    """Where a mark is."""

    path: Path
    number: int


@cache
def _lines() -> dict[str, tuple[_Line, ...]]:
    """Every line of the core, by its text."""
    found: dict[str, list[_Line]] = {}
    for folder in _FOLDERS:
        for path in sorted((_ROOT / folder).glob("*.py")):
            for number, text in enumerate(path.read_text().splitlines(), start=1):
                found.setdefault(text.strip(), []).append(_Line(path, number))
    return {text: tuple(lines) for text, lines in found.items()}


def _find(mark: str) -> _Line:
    found = [line for text, lines in _lines().items() if mark in text for line in lines]
    if len(found) == 1:
        return found[0]
    if found:
        places = ", ".join(f"{line.path.name}:{line.number}" for line in found)
        raise MarkError(f"{mark!r} is in {len(found)} lines ({places}): name more of the one that is meant")
    nearest = difflib.get_close_matches(mark, _lines(), n=1, cutoff=0.0)
    raise MarkError(f"{mark!r} is in no line of the core any more; the nearest one is {nearest[0]!r}")


@contextmanager
def watched(marks: Iterable[str], *, without: str | None = None) -> Iterator[set[str]]:
    """Yields the marks that were reached, which grow as the core runs.

    Args:
        without: a line that is left out meanwhile, with all that is inside it.

    Raises:
        MarkError: there is no such line.
    """
    reached: set[str] = set()
    by_path: dict[Path, dict[int, str]] = {}
    entries = {}
    for mark in (*marks, *(() if without is None else (without,))):
        if mark in _ENTRIES and mark != without:
            entries[_ENTRIES[mark]] = mark
            continue
        line = _find(mark)
        by_path.setdefault(line.path, {})[line.number] = mark
    changed: list[tuple[FunctionType, CodeType]] = []
    step = Cases._step

    def noting_step(cases: Cases, case: Case, event: Event) -> bool:
        if (case.state, event) in entries:
            reached.add(entries[case.state, event])
        return step(cases, case, event)

    try:
        for path, marks_of_path in by_path.items():
            for function, code in _changed_functions(path, marks_of_path, without):
                changed.append((function, function.__code__))
                function.__globals__[_NOTE] = reached.add
                function.__code__ = code
        with patched(Cases, "_step", noting_step if entries else step):
            yield reached
    finally:
        for function, code in reversed(changed):
            function.__code__ = code
            function.__globals__.pop(_NOTE, None)


def _changed_functions(
    path: Path, marks: dict[int, str], without: str | None
) -> Iterator[tuple[FunctionType, CodeType]]:
    """The functions of a module in which the marks are, and their code with a note before each of them."""
    tree = ast.parse(path.read_text())
    owners = {_put_note(tree, number, mark, is_left_out=mark == without) for number, mark in marks.items()}
    codes = {
        code.co_qualname: code for code in _codes_of(compile(ast.fix_missing_locations(tree), path, "exec"))
    }
    module = importlib.import_module(".".join(("gossipsa", *path.relative_to(_ROOT).with_suffix("").parts)))
    for names in sorted(owners):
        found: object = module
        for name in names:
            found = vars(found)[name]
        function = getattr(found, "fget", None) or getattr(found, "__func__", None) or found
        assert isinstance(function, FunctionType)
        yield function, codes[".".join(names)]


def _put_note(tree: ast.Module, number: int, mark: str, *, is_left_out: bool) -> tuple[str, ...]:
    """Notes that a line is reached. Returns the names of the classes and the function around it."""
    names: list[str] = []
    is_in_function = False
    body: list[ast.stmt] = tree.body
    while True:
        index = next(at for at, each in enumerate(body) if _first(each) <= number <= (each.end_lineno or 0))
        statement = body[index]
        if isinstance(statement, ast.ClassDef | ast.FunctionDef) and not is_in_function:
            names.append(statement.name)
            is_in_function = isinstance(statement, ast.FunctionDef)
        inner = next((each for each in _bodies(statement) if _holds(each, number)), None)
        if inner is None:
            break
        body = inner
    if not is_in_function:
        raise MarkError(f"{mark!r} is in no function: nothing runs there")
    note = ast.parse(f"{_NOTE}({mark!r})", mode="eval").body
    noted = ast.Expr(note)
    for node in ast.walk(noted):
        ast.copy_location(node, statement)
    # Of one line, so that lines with other marks are not looked for in it.
    noted.end_lineno = statement.lineno
    guarded = next((each for each in _bodies(statement) if each and number < _first(each[0])), None)
    if guarded is None:
        # A statement of its own.
        body[index : index + is_left_out] = [noted]
    elif is_left_out and isinstance(statement, ast.If):
        # A note is no truth: what the condition guards is never done.
        statement.test = ast.BoolOp(ast.And(), [statement.test, note])
    else:
        guarded[: len(guarded) * is_left_out] = [noted]
    return tuple(names)


def _first(statement: ast.stmt) -> int:
    decorators = getattr(statement, "decorator_list", ())
    return min((statement.lineno, *(each.lineno for each in decorators)))


def _bodies(statement: ast.stmt) -> Iterator[list[ast.stmt]]:
    for name in ("body", "orelse", "finalbody"):
        yield getattr(statement, name, [])
    for inner in (*getattr(statement, "handlers", ()), *getattr(statement, "cases", ())):
        yield inner.body


def _holds(body: list[ast.stmt], number: int) -> bool:
    return bool(body) and _first(body[0]) <= number <= (body[-1].end_lineno or 0)


def _codes_of(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _codes_of(constant)
