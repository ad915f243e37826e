"""Compiles modules so that each of their conditions can be overridden at run time. No file is changed."""

import ast
import builtins
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from importlib.machinery import SourceFileLoader
from pathlib import Path
from types import CodeType
from typing import Any
from unittest.mock import patch

_SWITCH = "__mutants__"


@dataclass(frozen=True)
class Mutant:
    path: Path
    line: int
    change: str
    """Unique in its file, and independent of line numbers."""

    @property
    def name(self) -> str:
        return f"{self.path}: {self.change}"


class Mutants:
    """The mutants of some files, and the switch that their conditions consult."""

    def __init__(self, paths: Iterable[Path]) -> None:
        self.all: list[Mutant] = []
        self.active: int | None = None
        self.reached: set[int] = set()
        """The mutants that would have changed a value, if they had been active."""
        self._trees: dict[Path, ast.Module] = {
            path.resolve(): _Rewriter(path, self.all).visit(ast.parse(path.read_text())) for path in paths
        }

    def force(self, number: int, forced: bool, value: object) -> object:
        if bool(value) is forced:
            return value
        self.reached.add(number)
        return forced if number == self.active else value

    def choose(self, first: int, extreme: Callable[[Sequence[object]], object], *values: object) -> object:
        result = chosen = extreme(values)
        for index in range(len(values)):
            if (without := extreme(values[:index] + values[index + 1 :])) != chosen:
                self.reached.add(first + index)
                if first + index == self.active:
                    result = without
        return result

    def install(self) -> None:
        """Take effect on later imports. A finder would not, because gossipsa puts its own first."""
        get_original = SourceFileLoader.get_code

        def get_code(loader: SourceFileLoader, name: str) -> CodeType | None:
            if (tree := self._trees.get(Path(loader.path).resolve())) is None:
                return get_original(loader, name)
            return compile(ast.fix_missing_locations(tree), loader.path, "exec", dont_inherit=True)

        setattr(builtins, _SWITCH, self)
        patch.object(SourceFileLoader, "get_code", get_code).start()


class _Rewriter(ast.NodeTransformer):
    """Makes each test true and false, and leaves out each operand of `and`, `or`, `min` and `max`."""

    def __init__(self, path: Path, mutants: list[Mutant]) -> None:
        self._path, self._mutants = path, mutants
        self._function = ""
        self._seen: Counter[str] = Counter()

    def visit(self, node: ast.AST) -> Any:
        outer = self._function
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            self._function = node.name
        if isinstance(node, ast.Assert):
            return node
        texts = {
            child: ast.unparse(child) for child in ast.iter_child_nodes(node) if isinstance(child, ast.expr)
        }
        self.generic_visit(node)
        if self._function:
            self._mutate(node, texts)
        self._function = outer
        return node

    def _mutate(self, node: ast.AST, texts: dict[ast.expr, str]) -> None:
        def force(condition: ast.expr, *values: bool) -> ast.expr:
            result = condition
            for value in values:
                number = self._add(condition, f"`{texts[condition]}` is {value}")
                result = ast.Call(_method("force"), [number, ast.Constant(value), result], [])
            return result

        def both_ways(test: ast.expr) -> ast.expr:
            # The operands of `and` and `or` have mutants of their own.
            if isinstance(test, ast.BoolOp):
                return force(test, isinstance(test.op, ast.Or))
            return force(test, True, False)

        match node:
            case ast.If() | ast.IfExp():
                node.test = both_ways(node.test)
            case ast.comprehension():
                node.ifs = [both_ways(test) for test in node.ifs]
            case ast.match_case(guard=ast.expr() as guard):
                node.guard = both_ways(guard)
            case ast.BoolOp():
                node.values = [force(each, isinstance(node.op, ast.And)) for each in node.values]
            case ast.Call(func=ast.Name("min" | "max" as name), args=[_, _, *_], keywords=[]):
                if not any(isinstance(each, ast.Starred) for each in node.args):
                    numbers = [self._add(each, f"{name} without `{texts[each]}`") for each in node.args]
                    node.func, node.args = _method("choose"), [numbers[0], node.func, *node.args]

    def _add(self, node: ast.expr, change: str) -> ast.Constant:
        change = f"{self._function}: {change}"
        self._seen[change] += 1
        repeat = f" ({self._seen[change]})" if self._seen[change] > 1 else ""
        self._mutants.append(Mutant(self._path, node.lineno, change + repeat))
        return ast.Constant(len(self._mutants) - 1)


def _method(name: str) -> ast.expr:
    return ast.Attribute(ast.Name(_SWITCH, ast.Load()), name, ast.Load())
