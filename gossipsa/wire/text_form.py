"""The text form of identities, requests, trust lists and keys: a prefix that names the kind, then base64.

All versions write format 1, which is one line and has no format number. Reading tolerates what editors and
mail programs do to a text: other encodings, other line ends, and wrapping.

A later format puts its number in the prefix, as in `gossipsa-identity-2:`. Some files have no prefix: the
file `format` gives the format of the state directory, and a private key is read with or without its prefix.
Code that adds a format must keep writing the previous one for as long as a gateway can roll back to a release
that needs it. The files in `tests/releases/samples` must always stay readable.
"""

import base64
import binascii
import re
from enum import Enum

from gossipsa.errors import PeerError

FORMAT = 1
"""The newest format that this version reads."""

_WORD = re.compile(r"\s*(gossipsa-[a-z-]*[a-z])(?:-(\d{1,9}))?\s*:", re.IGNORECASE)
_FOREIGN = re.compile(r"[^A-Za-z0-9+/=\s]")
_PAST_END = re.compile(r"=\s*[^=\s]")
_INVISIBLE = dict.fromkeys(map(ord, "\ufeff\u200b\u2060\u00ad"))
"""Byte-order marks, and the invisible line-break hints that mail programs and browsers insert."""


class TextFormError(PeerError):
    """A text is of another kind than expected, or is damaged."""


class LaterFormatError(TextFormError):
    """A text in a format that only a newer version reads."""


class TextKind(Enum):
    """The kind of a text. The value is its prefix, before the colon."""

    REQUEST = "gossipsa-request"
    IDENTITY = "gossipsa-identity"
    TRUST_LIST = "gossipsa-trust"
    TOKEN = "gossipsa-token"
    """A join token: a mesh identity, the trust list and seeds."""
    ENROLMENT_KEY = "gossipsa-enrolment-key"
    """The secret with which a gateway enrols unattended."""
    ENROLMENT_GRANT = "gossipsa-enrolment-grant"
    """The public part of an enrolment key, in the authority's record."""
    AUTHORITY = "gossipsa-authority"
    """An authority's public key."""
    AUTHORITY_KEY = "gossipsa-authority-key"
    """An authority's private key, as its file holds it."""
    GATEWAY_KEY = "gossipsa-key"
    """A gateway's private key. Files of format 1 may lack the prefix."""
    STATE = "gossipsa-state"
    """The file `format` in a gateway's state directory."""
    SETUP = "gossipsa-setup"
    """What `gossipsa setup` prints for other gateways: an enrolment key, and the settings that they share."""


_BEGINNINGS = {
    kind: re.compile(r"\s*" + r"\s*".join(kind.value) + r"\s*:", re.IGNORECASE) for kind in TextKind
}
"""The prefixes, allowing whitespace inside them: mail programs also wrap lines at hyphens."""


def to_text(kind: TextKind, data: bytes) -> str:
    """The text form of the data: one line, without a newline."""
    return f"{kind.value}:{base64.b64encode(data).decode()}"


def kind_of(text: str) -> TextKind | None:
    """The kind that a text's prefix names, or None."""
    text = _normalise_lines(text)
    return next((kind for kind, prefix in _BEGINNINGS.items() if prefix.match(text)), None)


def from_text(kind: TextKind, text: str) -> bytes:
    """Reads what `to_text` wrote. Whitespace and the letter case of the prefix are ignored.

    Raises:
        TextFormError: another kind, a later format, or damage. Names the line, never the content.
    """
    text = _normalise_lines(text)
    refuse_later_format(text)
    begins = _BEGINNINGS[kind].match(text)
    if begins is None:
        other = _WORD.match(text)
        found = f", not with {other[1].lower()}:" if other else ""
        inside = text.lower().find(f"{kind.value}:")
        if inside > 0:
            found = f", which is in line {_line(text, inside)}: remove the text before it"
        raise TextFormError(f"must begin with {kind.value}:{found}" if text.strip() else "is empty")
    return _from_base64(text, begins.end())


def split_texts(kind: TextKind, text: str) -> list[str]:
    """Splits concatenated texts of one kind. Anything before the first prefix stays in the first part."""
    text = _normalise_lines(text)
    starts = [match.start() for match in _BEGINNINGS[kind].finditer(text)][1:]
    return [text[start:end] for start, end in zip([0, *starts], [*starts, None], strict=True)]


def from_bare_text(text: str) -> bytes:
    """Reads a gateway's private key, with or without its prefix.

    Raises:
        TextFormError: as `from_text`.
    """
    text = _normalise_lines(text)
    refuse_later_format(text)
    begins = _BEGINNINGS[TextKind.GATEWAY_KEY].match(text)
    if begins:
        return _from_base64(text, begins.end())
    other = _WORD.match(text)
    if other:
        raise TextFormError(f"begins with {other[1].lower()}:, so it is not a gateway's private key")
    if not text.strip():
        raise TextFormError("is empty")
    return _from_base64(text, 0)


def refuse_later_format(text: str) -> None:
    """Raises LaterFormatError if the prefix names a newer format. Call this before reading a stored text."""
    word = _WORD.match(text)
    if word and word[2] and int(word[2]) > FORMAT:
        raise LaterFormatError(
            f"is {word[1].lower()} of format {word[2]}, but this version of gossipsa reads format {FORMAT}: "
            f"install the version that wrote it, or restore a copy in format {FORMAT}"
        )


def _normalise_lines(text: str) -> str:
    return "\n".join(text.translate(_INVISIBLE).splitlines())


def _from_base64(text: str, start: int) -> bytes:
    foreign = _FOREIGN.search(text, start)
    if foreign:
        begin = text.rfind("\n", 0, foreign.start()) + 1
        line, column = _line(text, begin), foreign.start() - begin + 1
        if begin >= start and _WORD.match(text, begin):
            raise TextFormError(f"line {line}: a second text begins, but only one is expected")
        raise TextFormError(f"line {line}, character {column}: invalid character")
    past_end = _PAST_END.search(text, start)
    if past_end:
        raise TextFormError(f"line {_line(text, past_end.end() - 1)}: unexpected text after the end")
    try:
        return base64.b64decode("".join(text[start:].split()), validate=True)
    except binascii.Error, ValueError:
        raise TextFormError(f"line {_line(text, len(text.rstrip()))}: the text is truncated") from None


def _line(text: str, index: int) -> int:
    return text.count("\n", 0, index) + 1
