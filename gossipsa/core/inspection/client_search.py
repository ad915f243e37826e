"""Matches an operator's search text against clients, by identity, address, client ID or SPI."""

import re
from collections.abc import Iterable
from ipaddress import ip_address

from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.identity_text import comparable, identity_text, spellings
from gossipsa.ipsec.security_association import IkeSa

_HEX_DIGITS_MIN = 8


class ClientSearch:
    """A case-insensitive search for a client.

    Args:
        text: an IKE identity, its part before an `@` or a dot, or its common name; a virtual IP or the
            client's outer address; or at least 8 leading hex digits of the client ID or an IKE SPI.
    """

    def __init__(self, text: str) -> None:
        self._text = self._typed = comparable(text)
        # Of a distinguished name, take the last value. It may be encoded with two bytes per character.
        letters = self._text.rpartition("=")[2].strip()
        self._letters = (letters.encode(), letters.encode("utf-16-be"))
        self._is_encoded = bool(re.search(r"[^ -~]|[?\\]|^0[xX]|^\w\w(:\w\w)+$", text.strip()))
        """True if the text may stand for other bytes than its own."""
        self._traces = []
        try:
            address = ip_address(self._text.removeprefix("[").removesuffix("]"))
        except ValueError:
            address = None
        if address is not None:
            self._text = str(address)
            self._traces.append(address.packed)
        number = self._text.removeprefix("0x")
        try:
            digits = bytes.fromhex(number[: len(number) & ~1]) if self._is_number else b""
        except ValueError:
            digits = b""
        if digits:
            self._traces.append(digits)

    def leaves_trace_in(self, data: bytes) -> bool:
        """Return False if an encoded record cannot match. This filter is much faster than decoding."""
        if self._is_encoded or any(trace in data for trace in self._traces):
            return True
        small = data.lower()
        return any(letters in small for letters in self._letters)

    def matches(self, names: Iterable[str], *, numbers: Iterable[str] = ()) -> bool:
        """Return True if the text matches one of a client's names, or is a prefix of one of its numbers."""
        if not self._text:
            return False
        texts = {self._text, self._typed}
        return any(self._is(name.casefold()) or texts & spellings(name) for name in names) or (
            self._is_number and any(number.startswith(self._text) for number in numbers)
        )

    @property
    def _is_number(self) -> bool:
        return len(self._text) >= _HEX_DIGITS_MIN

    def _is(self, name: str) -> bool:
        if self._text == name:
            return True
        if "=" in name:
            return f"cn={self._text}" in name.split(", ")
        is_address = name.replace(".", "").replace(":", "").isdigit()
        return not is_address and name.startswith((f"{self._text}@", f"{self._text}."))


def names_of(ike_sa: IkeSa) -> tuple[str, ...]:
    """Return a client's searchable names: EAP or IKE identity first, then virtual IPs and outer address."""
    identity = identity_text(ike_sa.remote_eap_identity or ike_sa.remote_identity)
    other = identity_text(ike_sa.remote_identity)
    names = (identity, *map(str, ike_sa.virtual_addresses), str(ike_sa.remote.address), other)
    return tuple(dict.fromkeys(name for name in names if name))


def listed_names(record: ClientRecord) -> tuple[str, ...]:
    """Return the names that `ClientChoice.includes` looks at, without the cost of a whole status."""
    ike_sa = record.state.ike_sa
    identity = identity_text(ike_sa.remote_eap_identity or ike_sa.remote_identity)
    addresses = map(str, (ike_sa.remote, *ike_sa.virtual_addresses))
    return (identity, record.client.hex(), str(ike_sa.spis), ike_sa.connection, *addresses)


def numbers_of(client: ClientId, ike_sa: IkeSa) -> tuple[str, ...]:
    """Return a client's searchable numbers in hexadecimal: its ID and the SPIs of its IKE_SA."""
    return (client.hex(), ike_sa.spis.initiator.hex(), ike_sa.spis.responder.hex())


def traces_of(client: ClientId, ike_sa: IkeSa) -> bytes:
    """Return a client's names and numbers in binary form, for `ClientSearch.leaves_trace_in`."""
    parts = [client, ike_sa.spis.initiator, ike_sa.spis.responder, ike_sa.remote.address.packed]
    parts += [address.packed for address in ike_sa.virtual_addresses]
    parts += [
        identity.data
        for identity in (ike_sa.remote_identity, ike_sa.remote_eap_identity)
        if identity is not None
    ]
    return b"\0".join(parts)
