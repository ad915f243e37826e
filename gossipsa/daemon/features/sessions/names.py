"""The names under which the log finds a session. It indexes their hashes, which have a fixed size. No IO."""

from collections.abc import Iterator
from hashlib import blake2b

from gossipsa.daemon.admin.session_list import SessionSearch
from gossipsa.daemon.admin.session_search import search_texts
from gossipsa.daemon.features.sessions.entries import Entry
from gossipsa.ikev2.identity_text import comparable, identity_text
from gossipsa.plain_text import plain

_KINDS = {
    "about": ("user", "ike", "virtual_ip", "remote"),
    **{field: (field,) for field in ("user", "virtual_ip", "remote", "connection")},
}
"""By field of `SessionSearch`. With EAP, a client can choose any IKE identity, so that is not its user."""


def names_of(entry: Entry) -> set[int]:
    """Return the hashes of a session's names. They are stored, so their form must not change."""
    if (login := entry.login) is None:
        return set()
    names = [("connection", login.connection)]
    names += [("virtual_ip", str(each)) for each in login.virtual_ips]
    names += [("remote", str(each.remote)) for each in entry.legs]
    names += [("user", each) for each in _short_forms(login.identity)]
    if login.eap_identity is not None:
        names += [("ike", each) for each in _short_forms(identity_text(login.ike_identity))]
    return {_hash(kind, text) for kind, text in names}


def wanted_names(search: SessionSearch) -> dict[str, tuple[int, ...]]:
    """For each name in a search, return the hashes of which a session must have one."""
    return {
        field: tuple(_hash(kind, each) for kind in kinds for each in search_texts(text))
        for field, kinds in _KINDS.items()
        if (text := getattr(search, field))
    }


def _short_forms(identity: str) -> Iterator[str]:
    yield identity
    yield from (each.removeprefix("CN=") for each in identity.split(", ") if each.startswith("CN="))
    if "=" not in identity and not identity.replace(".", "").isdigit():
        yield identity.partition("@")[0]
        yield identity.partition(".")[0]


def _hash(kind: str, text: str) -> int:
    """A name with control characters also matches as the terminal shows it."""
    digest = blake2b(f"{kind} {comparable(plain(text))}".encode(), digest_size=8).digest()
    return int.from_bytes(digest, signed=True)
