"""Marks: named places in the core that a kept schedule must reach.

A schedule is only a seed and a list of faults, so any change to the core can make it miss the situation
that it was kept for. Each schedule therefore lists its marks, and its test fails if it misses one.

A mark is a comment above a line of the core:

    # mark: client-astray

Above a condition, it stands for the branch that the condition guards. An entry of the failover state table,
such as `recalling + disowned`, is a mark too. The comments cost nothing in production: the simulator
recompiles the marked functions with a probe. It can also leave a marked statement out, to show what the
statement is for.
"""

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
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.states import TRANSITIONS, Event
from sim.mutations.mutation import patched

_ROOT = Path(gossipsa.__file__).parent
_PREFIX = "# mark: "
_NOTE = "_reached_by_a_run"
_ENTRIES = {
    f"{state.value} + {event.value}": (state, event) for state, row in TRANSITIONS.items() for event in row
}


class MarkError(Exception):
    """A mark is missing from the core, defined twice, or outside a function."""


@dataclass(frozen=True, slots=True)
class _Line:
    """Where a mark is."""

    path: Path
    number: int


@cache
def marked_lines() -> dict[str, _Line]:
    """Return the line of each mark in the source. Raises MarkError if two marks have one name."""
    found: dict[str, _Line] = {}
    for path in sorted(_ROOT.rglob("*.py")):
        for number, text in enumerate(map(str.strip, path.read_text().splitlines()), start=1):
            if text.startswith(_PREFIX):
                name, line = text.removeprefix(_PREFIX), _Line(path, number + 1)
                if found.setdefault(name, line) != line:
                    raise MarkError(f"mark {name!r} is in both {found[name].path} and {path}; rename one")
    return found


def _find(mark: str) -> _Line:
    if mark not in marked_lines():
        (nearest,) = difflib.get_close_matches(mark, marked_lines(), n=1, cutoff=0.0)
        raise MarkError(f"the core has no comment `{_PREFIX}{mark}`; the most similar mark is {nearest!r}")
    return marked_lines()[mark]


@contextmanager
def watched(marks: Iterable[str], *, without: str | None = None) -> Iterator[set[str]]:
    """Instrument the core, and yield a set that collects the marks as they are reached.

    Args:
        without: a mark whose statement is skipped, with everything nested in it.

    Raises:
        MarkError: there is no such mark.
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
    step = ClientContexts._step

    def noting_step(contexts: ClientContexts, context: ClientContext, event: Event) -> bool:
        if (context.state, event) in entries:
            reached.add(entries[context.state, event])
        return step(contexts, context, event)

    try:
        for path, marks_of_path in by_path.items():
            for function, code in _changed_functions(path, marks_of_path, without):
                changed.append((function, function.__code__))
                function.__globals__[_NOTE] = reached.add
                function.__code__ = code
        with patched(ClientContexts, "_step", noting_step if entries else step):
            yield reached
    finally:
        for function, code in reversed(changed):
            function.__code__ = code
            function.__globals__.pop(_NOTE, None)


def _changed_functions(
    path: Path, marks: dict[int, str], without: str | None
) -> Iterator[tuple[FunctionType, CodeType]]:
    """Yield each marked function of a module, with its code recompiled with probes."""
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
    """Insert a probe at a line. Return the names of the enclosing classes and function."""
    names: list[str] = []
    is_in_function = False
    body: list[ast.stmt] = tree.body
    while True:
        index = next(at for at, each in enumerate(body) if _first(each) <= number <= (each.end_lineno or 0))
        statement = body[index]
        if (
            isinstance(statement, ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef)
            and not is_in_function
        ):
            names.append(statement.name)
            is_in_function = not isinstance(statement, ast.ClassDef)
        inner = next((each for each in _bodies(statement) if _holds(each, number)), None)
        if inner is None:
            break
        body = inner
    if not is_in_function:
        raise MarkError(f"{mark!r} is outside a function; move it into one")
    note = ast.parse(f"{_NOTE}({mark!r})", mode="eval").body
    noted = ast.Expr(note)
    for node in ast.walk(noted):
        ast.copy_location(node, statement)
    # Give the probe a single line, so that the search for other marks does not descend into it.
    noted.end_lineno = statement.lineno
    guarded = next((each for each in _bodies(statement) if each and number < _first(each[0])), None)
    if guarded is None:
        # A statement of its own.
        body[index : index + is_left_out] = [noted]
    elif is_left_out and isinstance(statement, ast.If):
        # The probe returns None, so the guarded branch never runs.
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
