"""Why a gateway cannot take a client over: a fixed keyword, and a detail for the operator.

Both are sent as one text, such as `no-connection: charon has no connection named 'sales'`. Counts and metrics
use only the keyword, so their number does not depend on the names of connections and clients.
"""

from collections.abc import Mapping
from enum import StrEnum

from gossipsa.plain_text import plural

REASON_CHARACTERS_MAX = 255


class IneligibleReason(StrEnum):
    """The keywords, as they appear in metric labels."""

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
    DRILL_FAILED = "drill-failed"
    IKEV1 = "ikev1"
    NO_LANE = "no-lane"
    UNKNOWN_KEYS = "unknown-keys"
    SA_DIFFERS = "sa-differs"
    NARROWED = "narrowed"
    OTHER = "other"

    def because(self, particulars: str) -> str:
        """Return the full reason, `keyword: detail`, truncated to `REASON_CHARACTERS_MAX`."""
        text = f"{self.value}: {particulars}"
        return text if len(text) <= REASON_CHARACTERS_MAX else f"{text[: REASON_CHARACTERS_MAX - 3]}..."

    @property
    def is_inherent(self) -> bool:
        """True if the cause is a property of the client, so that choosing another replica does not help."""
        return self in (IneligibleReason.TRANSPORT_MODE, IneligibleReason.PPK)

    @property
    def summary(self) -> str:
        """A phrase that describes the affected clients. It completes "3 clients ..."."""
        return _SUMMARIES[self]

    @classmethod
    def of(cls, reason: str) -> IneligibleReason:
        """Return the keyword of a full reason; OTHER if it has no known keyword."""
        word = reason.partition(":")[0]
        return cls(word) if word in _WORDS else cls.OTHER


_WORDS = frozenset(IneligibleReason)


def summarise(counts: Mapping[str, int]) -> str:
    """Describe how many clients cannot fail over and why, given their counts by keyword.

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
    IneligibleReason.BEHIND_NAT: "behind a NAT that will probably drop a standby's redirect",
    IneligibleReason.NOT_CHECKED: "whose copies no standby has checked",
    IneligibleReason.DRILL_FAILED: "whose standby failed the last drill of `gossipsa verify`",
    IneligibleReason.IKEV1: "using IKEv1",
    IneligibleReason.NO_LANE: "whose standby has no sequence numbers left for their keys",
    IneligibleReason.UNKNOWN_KEYS: "whose ESP keys gossipsa learns only at their next rekey",
    IneligibleReason.SA_DIFFERS: "whose record differs from their SAs in charon or the kernel",
    IneligibleReason.NARROWED: "that would move, but lose networks that the standby's selectors lack",
    IneligibleReason.OTHER: "for other reasons",
}
