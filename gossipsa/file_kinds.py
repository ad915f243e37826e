"""Recognises what a file or pasted text is, so that an error about the wrong one can name it."""

import re
from typing import NamedTuple

from gossipsa.wire.text_form import TextKind, kind_of


class FileKind(NamedTuple):
    """How messages refer to one kind of file.

    Attributes:
        name: with its article.
        use: what the operator does with such a file; may be empty.
    """

    name: str
    use: str = ""


KINDS = {
    TextKind.REQUEST: FileKind("an enrolment request", "it is for `gossipsa authority admit`"),
    TextKind.IDENTITY: FileKind("a mesh identity", "it is for `gossipsa renew`, or `gateway.identity_file`"),
    TextKind.TRUST_LIST: FileKind("a trust list", "it is for `gossipsa trust`"),
    TextKind.TOKEN: FileKind("a join token", "it is for `gossipsa join`"),
    TextKind.ENROLMENT_KEY: FileKind("an enrolment key", "it is for `gossipsa enrol`"),
    TextKind.ENROLMENT_GRANT: FileKind("the authority's record of enrolment keys"),
    TextKind.AUTHORITY: FileKind("an authority's public key"),
    TextKind.AUTHORITY_KEY: FileKind("an authority's private key", "keep it off the gateways"),
    TextKind.GATEWAY_KEY: FileKind("a gateway's private key", "never copy it to another host"),
    TextKind.SETUP: FileKind("a setup secret", "it is for `gossipsa setup --join`"),
    TextKind.STATE: FileKind("a file of the daemon's state directory"),
}

_OTHERS = (
    (re.compile(r"\A\s*[A-Za-z0-9+/]{43}=\s*\Z"), KINDS[TextKind.GATEWAY_KEY]),
    (re.compile(r"^-----BEGIN [A-Z0-9 ]+-----", re.MULTILINE), FileKind("a PEM certificate or key")),
    (re.compile(r"^ *\[(gateway|mesh|ike|admin)\]", re.MULTILINE), FileKind("a gossipsa configuration file")),
)


def recognise(text: str) -> FileKind | None:
    """What a text is, or None if it is nothing known. The result contains no part of the text."""
    if (kind := kind_of(text)) is not None:
        return KINDS[kind]
    return next((found for pattern, found in _OTHERS if pattern.search(text)), None)


def wrong_kind(text: str, expected: TextKind) -> str | None:
    """A phrase such as "is a trust list (...), not a join token", if the text is of another kind."""
    found, wanted = recognise(text), KINDS[expected]
    if found is None or found == wanted:
        return None
    return f"is {found.name}{f' ({found.use})' if found.use else ''}, not {wanted.name}"
