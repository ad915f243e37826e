"""Counts in messages agree with their nouns."""

import pytest

from gossipsa.plain_text import form_for, plural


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
