"""Why a gateway cannot take a client over: a fixed word, and particulars for people.

They travel as one text, `no-connection: charon has no connection named 'sales'`. What counts by reason goes
by the word: there are few, whatever connections and clients are called.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum

from gossipsa.plain_text import plural

REASON_CHARACTERS_MAX = 255


class IneligibleReason(StrEnum):
    """The words, as metrics have them."""

    TRANSPORT_MODE = "transport-mode"
    PPK = "ppk"
    NO_CONNECTION = "no-connection"
    NO_CHILD = "no-child"
    NO_ADDRESS = "no-address"
    SELECTORS = "selectors"
    TOO_LONG = "too-long"
    NO_INTERFACE = "no-interface"
    IN_USE = "in-use"
    OLDER_RELEASE = "older-release"
    NOT_ENCAPSULATED = "not-encapsulated"
    LIBIPSEC = "kernel-libipsec"
    NO_HA_PLUGIN = "no-ha-plugin"
    UNKNOWN_ADDRESS = "unknown-address"
    BEHIND_NAT = "behind-nat"
    NOT_CHECKED = "not-checked"
    OTHER = "other"

    def because(self, particulars: str) -> str:
        """The reason as it is kept and told; what is too long is cut."""
        text = f"{self.value}: {particulars}"
        return text if len(text) <= REASON_CHARACTERS_MAX else f"{text[: REASON_CHARACTERS_MAX - 3]}..."

    @property
    def is_inherent(self) -> bool:
        """True if it lies in the client: no gateway is better than another."""
        return self in (IneligibleReason.TRANSPORT_MODE, IneligibleReason.PPK)

    @property
    def summary(self) -> str:
        """What clients have in common that cannot be moved for it: ends "3 clients ..."."""
        return _SUMMARIES[self]

    @classmethod
    def of(cls, reason: str) -> IneligibleReason:
        """The word of a reason. Whatever begins with none of them is OTHER."""
        word = reason.partition(":")[0]
        return cls(word) if word in _WORDS else cls.OTHER


_WORDS = frozenset(IneligibleReason)


def summarise(counts: Mapping[str, int]) -> str:
    """Says how many clients cannot be moved, and why, from numbers by word.

    `12 clients cannot fail over: 10 in transport mode ...; 2 whose connection is missing on the standbys`
    """
    total = sum(counts.values())
    parts = [
        f"{count} {IneligibleReason.of(word).summary}"
        for word, count in sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    ]
    return f"{plural(total, 'client')} cannot fail over: {'; '.join(parts)}"


_SUMMARIES = {
    IneligibleReason.TRANSPORT_MODE: "in transport mode without a service address",
    IneligibleReason.PPK: "with a post-quantum preshared key (PPK), not yet rekeyed",
    IneligibleReason.NO_CONNECTION: "whose connection is missing on the standbys",
    IneligibleReason.NO_CHILD: "whose child configuration is missing on the standbys",
    IneligibleReason.NO_ADDRESS: "for whose address family the standbys have no usable IKE address",
    IneligibleReason.SELECTORS: "with unrestricted traffic selectors on both sides",
    IneligibleReason.TOO_LONG: "whose state is too large for an HA message (charon.plugins.ha.buflen)",
    IneligibleReason.NO_INTERFACE: "whose if_id or mark has no matching interface on the standbys",
    IneligibleReason.IN_USE: "whose addresses are in use by another connection on the standbys",
    IneligibleReason.OLDER_RELEASE: "whose standbys run a gossipsa version that is too old",
    IneligibleReason.NOT_ENCAPSULATED: "without UDP encapsulation, which standbys behind a NAT need",
    IneligibleReason.LIBIPSEC: "whose gateway or standby uses charon's kernel-libipsec plugin",
    IneligibleReason.NO_HA_PLUGIN: "whose standbys run charon without the ha plugin",
    IneligibleReason.UNKNOWN_ADDRESS: (
        "connected to an address that is neither an IKE address nor a service address"
    ),
    IneligibleReason.BEHIND_NAT: "behind a NAT, with neither a service address nor the client agent",
    IneligibleReason.NOT_CHECKED: "whose copies no standby has checked",
    IneligibleReason.OTHER: "for other reasons",
}
