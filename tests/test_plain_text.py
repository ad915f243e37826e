"""Counts in messages agree with their nouns."""

import ast
import re
from pathlib import Path

import pytest

from gossipsa.plain_text import form_for, plural
from tests.product_files import product_files

PRODUCT = Path(__file__).parents[1] / "gossipsa"
NOUN = re.compile(
    r" (?:other |more )?(?:(?:client|gateway|member|replica|standby|problem|warning|finding|event|day)s"
    r"|witnesses|copies|identities)\b"
)
NEVER_ONE = {
    # Limits, and counts for which the surrounding code handles 1.
    ("agent/report.py", "count"),
    ("cli/demo/picture.py", "scale"),
    ("cli/demo/playground.py", "self._gateways"),
    ("cli/demo/run.py", "len(gateways)"),
    ("cli/demo/run.py", "len(states)"),
    ("backends/strongswan/exporting/client_table.py", "self._limits.clients_max"),
}


def test_no_message_puts_a_variable_count_before_a_fixed_plural():
    found = []
    for file in product_files():
        source, name = file.read_text(), str(file.relative_to(PRODUCT))
        if not re.search("}" + NOUN.pattern, source):
            continue
        for text in (node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.JoinedStr)):
            for value, after in zip(text.values, text.values[1:], strict=False):
                if isinstance(value, ast.FormattedValue) and isinstance(after, ast.Constant):
                    count = ast.unparse(value.value)
                    if NOUN.match(after.value) and not count.isupper() and (name, count) not in NEVER_ONE:
                        found.append(f"{name}:{value.lineno}: use plural({count}, ...)")
    assert found == []


@pytest.mark.parametrize(
    ("singular", "many"),
    [
        ("client", "clients"),
        ("witness", "witnesses"),
        ("service address", "service addresses"),
        ("identity", "identities"),
        ("gateway", "gateways"),
        ("day", "days"),
        ("SA", "SAs"),
    ],
)
def test_regular_nouns(singular, many):
    assert [plural(count, singular) for count in (0, 1, 2)] == [f"0 {many}", f"1 {singular}", f"2 {many}"]


def test_phrases_and_pronouns():
    assert plural(1, "client is", "clients are") == "1 client is"
    assert plural(3, "client is", "clients are") == "3 clients are"
    assert (form_for(1, "it", "them"), form_for(2, "it", "them")) == ("it", "them")
