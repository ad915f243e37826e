"""The kinds of evidence that a client is not served."""

from enum import StrEnum

import msgspec

from gossipsa.core.model.inputs import EspSample
from gossipsa.ipsec.security_association import ChildSa


class Symptom(StrEnum):
    """Each value is the text for operators."""

    FILTERED = "its packets reach this host, but not IPsec; check the firewall and rp_filter"
    REFUSED = "this host cannot send replies; check its routes, and UDP port 4500 in its output chain"
    DROPPED = "the kernel drops its authentic packets"
    BELOW_WINDOW = "the kernel drops its packets as replays"
    NO_SA = "one of its SAs or policies in the kernel is missing or wrong"
    SET_BACK = (
        "another program has set its ESP sequence number back, so traffic to it is blocked until it answers "
        "a rekey"
    )
    NO_CHILD_SA = "it sends on a CHILD_SA that charon has lost"
    DELETED = "it sends on a CHILD_SA that charon has deleted; have the client reconnect"
    NO_IKE_SA = "charon has lost its IKE_SA"
    DIFFERS = "its SAs in charon, in the kernel and in its record differ"
    IGNORED = "charon does not answer its IKE request"


class Evidence(msgspec.Struct, frozen=True):
    """A symptom, with what its repair needs."""

    symptom: Symptom
    child: ChildSa | None = None
    """The CHILD_SA concerned, if it is a single one."""
    sample: EspSample | None = None
    """Its newest authentic packet."""
    request: bytes = b""
    message_id: int = 0
    """That of `request`."""
