"""Formats IKE identities as text, such as `notebook@example.org` or `C=DE, O=Example, CN=notebook`."""

import re
from collections.abc import Iterator
from ipaddress import ip_address

from gossipsa.ipsec.security_association import Identity
from gossipsa.plain_text import plain

_ID_IPV4, _ID_FQDN, _ID_RFC822, _ID_IPV6, _ID_DN, _ID_KEY = 1, 2, 3, 5, 9, 11
"""ID types, from RFC 7296 section 3.5."""
_SEQUENCE, _BMP_STRING = 0x30, 0x1E
_ATTRIBUTES = {
    "550403": "CN",
    "550404": "SN",
    "550405": "serialNumber",
    "550406": "C",
    "550407": "L",
    "550408": "ST",
    "55040a": "O",
    "55040b": "OU",
    "55040c": "T",
    "55042a": "G",
    "2a864886f70d010901": "E",
    "0992268993f22c640101": "UID",
    "0992268993f22c640119": "DC",
    "550409": "STREET",
    "55040d": "D",
    "550410": "postalAddress",
    "550411": "postalCode",
    "550429": "N",
    "55042b": "I",
    "55042d": "ID",
    "55042e": "dnQualifier",
    "550436": "dmdName",
    "550441": "pseudonym",
    "550448": "role",
    "550461": "organizationIdentifier",
    "2a864886f70d010902": "unstructuredName",
    "2a864886f70d010908": "unstructuredAddress",
    "6086480186f842030103": "employeeNumber",
    "028206010a0714": "ND",
}
"""strongSwan's names for the attributes of RFC 4519 and RFC 2985, by DER-encoded OID in hexadecimal."""


def identity_text(identity: Identity | None) -> str:
    """Format an identity. Unknown types and malformed data appear in hexadecimal, and None as empty."""
    if identity is None:
        return ""
    data = identity.data
    try:
        if identity.type in (_ID_FQDN, _ID_RFC822):
            return data.decode()
        if identity.type in (_ID_IPV4, _ID_IPV6):
            return str(ip_address(data))
        if identity.type == _ID_KEY and data and data.isascii() and data.decode().isprintable():
            return data.decode()
        if identity.type == _ID_DN:
            return ", ".join(_distinguished_name(data))
    except ValueError:
        pass
    return f"0x{data.hex()}"


def _as_charon_prints(text: str) -> str:
    """strongSwan prints a question mark for each byte that is not printable ASCII, and OIDs with colons."""
    text = re.sub(r"(^|, )((?:[0-9a-f]{2})+)=", lambda it: f"{it[1]}{bytes.fromhex(it[2]).hex(':')}=", text)
    return re.sub(rb"[^ -~]", b"?", text.encode(errors="replace")).decode()


def spellings(text: str) -> set[str]:
    """The forms in which strongSwan, or any version of gossipsa, prints an `identity_text`."""
    found = {text, plain(text), _as_charon_prints(text), f"0x{text.encode(errors='replace').hex()}"}
    if re.fullmatch("0x(?:[0-9a-f]{2})+", text):
        data = bytes.fromhex(text[2:])
        found |= {data.hex(":"), re.sub(rb"[^ -~]", b"?", data).decode()}
    return {comparable(each) for each in found}


def comparable(text: str) -> str:
    """Fold the case, and name the attributes that an older gossipsa or strongSwan prints differently."""

    def named(found: re.Match[str]) -> str:
        name = "SN" if found[2] == "s" else _ATTRIBUTES.get(found[2].replace(":", ""), found[2])
        return f"{found[1]}{name.casefold()}="

    return re.sub(r"(^|, )([\w:]+)=", named, text.strip().casefold())


def _distinguished_name(data: bytes) -> Iterator[str]:
    """Yield each attribute of a DER name (RFC 5280 section 4.1.2.4) as `CN=value`. Raises ValueError."""
    for kind, names in _values(data):
        if kind != _SEQUENCE:
            raise ValueError("no sequence of names")
        for _, name in _values(names):
            for _, pair in _values(name):
                (_, attribute), (encoding, value) = _values(pair)
                text = value.decode("utf-16-be" if encoding == _BMP_STRING else "utf-8")
                yield f"{_ATTRIBUTES.get(attribute.hex(), attribute.hex())}={text}"


def _values(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the tag and content of each DER value. Raises ValueError."""
    start = 0
    while start < len(data):
        if len(data) - start < 2:
            raise ValueError("DER value is cut off")
        kind, length = data[start], data[start + 1]
        start += 2
        if length & 0x80:
            size = length & 0x7F
            if not size:
                raise ValueError("DER has no indefinite lengths")
            length = int.from_bytes(data[start : start + size], "big")
            start += size
        if length > len(data) - start:
            raise ValueError("DER value is cut off")
        yield kind, data[start : start + length]
        start += length
