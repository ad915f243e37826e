"""Editing one of charon's settings keeps the rest of the file."""

import pytest

from gossipsa.cli.setup.plan.settings_edit import set_setting


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("a {\n  b {\n    k = 1 # why }\n  }\n}\n", "a {\n  b {\n    k = 2 # why }\n  }\n}\n"),
        ("a { b { k = 0 } }\na { b { k = 1 } }", "a { b { k = 0 } }\na { b { k = 2 } }"),
        ("a {\n    # k = 1\n}\nb {\n}\n", "a {\n    # k = 1\n    b {\n        k = 2\n    }\n}\nb {\n}\n"),
        ("# only a comment", "# only a comment\na {\n    b {\n        k = 2\n    }\n}\n"),
    ],
)
def test_setting_of_charon_is_set_in_place(before: str, after: str) -> None:
    assert set_setting(before, "a.b.k", "2") == after
