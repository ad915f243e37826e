import contextlib

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.wire.text_form import (
    LaterFormatError,
    TextFormError,
    TextKind,
    from_bare_text,
    from_text,
    to_text,
)


@given(kind=st.sampled_from(TextKind), data=st.binary(max_size=200))
def test_text_says_what_it_holds(kind: TextKind, data: bytes) -> None:
    text = to_text(kind, data)
    assert "\n" not in text
    assert from_text(kind, f"  {text}\n") == data


def test_one_kind_is_not_taken_for_another() -> None:
    with pytest.raises(TextFormError, match="gossipsa-identity:, not with gossipsa-request:"):
        from_text(TextKind.IDENTITY, to_text(TextKind.REQUEST, b"x"))


@pytest.mark.parametrize("text", ["", "gossipsa-identity", "gossipsa-identity:***", "x:AAAA"])
def test_anything_else_is_refused(text: str) -> None:
    with pytest.raises(TextFormError):
        from_text(TextKind.IDENTITY, text)


def _wrapped(text: str, end: str = "\n", width: int = 40) -> str:
    return end.join(text[start : start + width] for start in range(0, len(text), width)) + end


IDENTITY = to_text(TextKind.IDENTITY, bytes(range(200)))


@pytest.mark.parametrize(
    "text",
    [
        _wrapped(IDENTITY),
        _wrapped(IDENTITY, "\r\n"),
        _wrapped(IDENTITY, "\r"),
        _wrapped(IDENTITY, "  \n    "),
        _wrapped(IDENTITY, width=9),
        "\ufeff" + IDENTITY,
        f"\n\n {IDENTITY} \t\n\n",
        IDENTITY.replace("gossipsa-identity:", "Gossipsa-Identity: "),
        IDENTITY.replace("gossipsa-identity:", "gossipsa-identity:\N{NO-BREAK SPACE}\n"),
    ],
)
def test_text_is_read_as_people_pass_it_on(text: str) -> None:
    assert from_text(TextKind.IDENTITY, text) == bytes(range(200))


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ("\n", "is empty"),
        (f"Here you are:\n\n{IDENTITY}", "is in line 3: remove the text before it"),
        (_wrapped(IDENTITY, "\n> "), "line 2, character 1: invalid character"),
        (f"{IDENTITY}\n{IDENTITY}", "line 2: a second text begins"),
        (f"{IDENTITY}\nRegards", "line 2: unexpected text after the end"),
        (_wrapped(IDENTITY)[:150], "line 4: the text is truncated"),
        ("gossipsa-identity-2:AAAA", "is gossipsa-identity of format 2, but this version of gossipsa reads"),
    ],
)
def test_what_is_wrong_is_named_with_its_line(text: str, complaint: str) -> None:
    with pytest.raises(TextFormError, match=complaint):
        from_text(TextKind.IDENTITY, text)


@given(text=st.text())
def test_bare_text_is_read_or_refused(text: str) -> None:
    with contextlib.suppress(TextFormError):
        from_bare_text(text)


def test_bare_text_is_not_one_that_says_what_it_is() -> None:
    assert from_bare_text("AAEC\r\n AwQF\r\n") == bytes(range(6))
    with pytest.raises(TextFormError, match="begins with gossipsa-identity:, so it is not a gateway"):
        from_bare_text(IDENTITY)
    with pytest.raises(LaterFormatError, match="gossipsa-private-key of format 2"):
        from_bare_text("gossipsa-private-key-2:AAAA")
