"""Text from and for people: decoding their files, escaping untrusted names, and plurals."""

import json
from typing import Any


def saved_text(data: bytes, errors: str = "replace") -> str:
    """Decode a file as an editor saved it. The json module's detection knows every Unicode encoding."""
    return data.decode(json.detect_encoding(data), errors)


def unix_lines(text: str) -> str:
    """The text with LF as its only line end."""
    return text.replace("\r\n", "\n").replace("\r", "\n")


def plain(text: str) -> str:
    """Escape unprintable characters, such as control characters.

    Backslashes are left as they are, so that a search for a name as the operator typed it still matches.
    """
    if text.isprintable():
        return text
    return "".join(
        character if character.isprintable() else character.encode("unicode_escape").decode()
        for character in text
    )


def plain_values(value: Any) -> Any:
    """Decoded JSON with `plain` applied to every string in it, keys included."""
    if isinstance(value, str):
        return plain(value)
    if isinstance(value, list):
        return [plain_values(item) for item in value]
    if isinstance(value, dict):
        return {plain(key): plain_values(item) for key, item in value.items()}
    return value


def plain_json(text: str) -> str:
    """JSON with the same meaning that is safe on a terminal.

    Encoders leave C1 controls and direction overrides in strings as they are. They become JSON escapes.
    """
    if text.replace("\n", "").isprintable():
        return text
    return "".join(
        character if character.isprintable() or character == "\n" else _json_escape(character)
        for character in text
    )


def _json_escape(character: str) -> str:
    return "\\u" + character.encode("utf-16-be").hex(" ", 2).replace(" ", "\\u")


def encodable(text: str) -> str:
    """The text with surrogates escaped. Paths and VICI strings that are not UTF-8 contain them."""
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def plural(count: float, singular: str, many: str | None = None) -> str:
    """A count with the matching form of a noun or phrase: "1 client", "2 clients".

    `many` is the form for every count but 1. Give it for irregular nouns and for phrases with a verb:
    `plural(n, "client is", "clients are")`.
    """
    return f"{count} {form_for(count, singular, many)}"


def form_for(count: float, singular: str, many: str | None = None) -> str:
    """The form of a word that matches a count, without the count: `form_for(n, "it", "them")`."""
    if count == 1:
        return singular
    if many is not None:
        return many
    if singular.endswith(("s", "x", "ch", "sh")):
        return singular + "es"
    if singular.endswith("y") and not singular.endswith(("ay", "ey", "oy", "uy")):
        return singular[:-1] + "ies"
    return singular + "s"
