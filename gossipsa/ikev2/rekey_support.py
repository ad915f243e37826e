"""Recognises clients that are known to refuse a CHILD_SA rekey that the gateway starts."""

from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ipsec.security_association import IkeSa

_MS_WINDOWS = 1 << 6
"""charon's EXT_MS_WINDOWS, set for a client that requests Microsoft's configuration attribute."""


def refuses_child_rekeys(ike_sa: IkeSa) -> bool:
    """True for Windows behind a NAT. strongSwan's ha plugin makes the same test (ha_cache.c)."""
    return bool(ike_sa.extensions & _MS_WINDOWS and ike_sa.conditions & NatCondition.CLIENT_BEHIND_NAT)
