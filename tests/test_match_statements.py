"""No `case` repeats a class that an earlier one takes whole. Neither Python nor the linters report that."""

import ast

from tests.product_files import product_files


def _takes_all(pattern):
    parts = (*pattern.patterns, *pattern.kwd_patterns)
    return all(isinstance(each, ast.MatchAs) and each.pattern is None for each in parts)


def _unreachable(source):
    for statement in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Match)):
        taken = set()
        for case in statement.cases:
            patterns = case.pattern.patterns if isinstance(case.pattern, ast.MatchOr) else [case.pattern]
            for each in (it for it in patterns if isinstance(it, ast.MatchClass)):
                if (name := ast.unparse(each.cls)) in taken:
                    yield name
                elif case.guard is None and _takes_all(each):
                    taken.add(name)


def test_repeated_class_is_found():
    source = "match x:\n case A(y=1): pass\n case A() | B(): pass\n case B(y=z): pass"
    assert list(_unreachable(source)) == ["B"]


def test_every_case_of_the_product_can_be_reached():
    sources = {file: text for file in product_files() if " case " in (text := file.read_text())}
    assert not [(file.name, name) for file, text in sources.items() for name in _unreachable(text)]
