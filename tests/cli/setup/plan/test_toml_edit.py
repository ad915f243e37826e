"""Editing single settings keeps the rest of an operator's file."""

import sys

import pytest

from gossipsa.cli.setup.plan.toml_edit import TomlValue, set_key
from gossipsa.errors import ConfigurationError


@pytest.mark.parametrize(
    ("before", "value", "after"),
    [
        ('[t]\nk  = "a#b"  # why\nx = 1\n', "c", '[t]\nk  = "c"  # why\nx = 1\n'),
        ('[t]\nk = [\n "a", # first\n "b",\n]\n', ["c"], '[t]\n# first\nk = ["c"]\n'),
        ("[t]\n#k = 1\nx = 1\n[u]\nk = 3\n", 2, "[t]\n#k = 1\nk = 2\nx = 1\n[u]\nk = 3\n"),
        ('[t]\nx = """\n[u]\nk = 1\n"""', 2, '[t]\nx = """\n[u]\nk = 1\n"""\nk = 2\n'),
        ("[u]\nk = 3\n", {"a": ["b"]}, '[u]\nk = 3\n\n[t]\nk = { "a" = ["b"] }\n'),
        ('[ "t" ]\n"k" = 1\nx = 1\n', None, '[ "t" ]\nx = 1\n'),
        ("[t]\nx = 1\n\n# about u\n[u]\n", 2, "[t]\nx = 1\nk = 2\n\n# about u\n[u]\n"),
        ("[t]\n  k = 1 # why\n  x = 1\n", None, "[t]\n  # why\n  x = 1\n"),
        ("[t.z]\n[u]\n[t]\nx = 1\n", 2, "[t.z]\n[u]\n[t]\nx = 1\nk = 2\n"),
        ("t = { k = 1 } # why\n", 2, "t = { k = 2 } # why\n"),
        ("t.x = 1\nt.k = 1\n", 2, "t.x = 1\nt.k = 2\n"),
        ("t.k = 1\n[u]\n", None, "[u]\n"),
    ],
)
def test_toml_key_is_set_in_place(before: str, value: TomlValue | None, after: str) -> None:
    assert set_key(before, "t", "k", value) == after


@pytest.mark.parametrize(
    "text", ["t.k = [ # why\n]\n", "[[u]]\n[t]\n[[u]]\n", 't = "none"\n', "[t.k]\na = 1\n"]
)
def test_toml_that_cannot_be_edited_is_refused_with_the_edit(text: str) -> None:
    with pytest.raises(ConfigurationError, match="Set k = 2 there yourself"):
        set_key(text, "t", "k", 2)


def test_client_package_names_the_package_for_gateways(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "tomlkit", None)
    with pytest.raises(ConfigurationError, match="install the package gossipsa"):
        set_key("", "t", "k", 2)
