"""The dates and lifetimes with which a moved client's SAs age as if it had never moved."""

from __future__ import annotations

from typing import NamedTuple

from gossipsa.core.model.effects import Effect
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ChildSa, ClientState


class Lifetime(NamedTuple):
    """The IKE daemon's timers for the IKE_SAs of a connection, or the CHILD_SAs of a child. 0 means never."""

    rekey_s: int
    rand_s: int = 0
    """The rekey comes up to this much earlier."""
    hard_s: int = 0
    """`life_time`, or `rekey_time` plus `over_time`. Also 0 if it is not known."""
    inactivity_s: int = 0
    closes_ike_sa: bool = False
    """True if the inactivity of a client's only CHILD_SA ends its session."""


class ExpireChild(Effect, frozen=True):
    """Do to a CHILD_SA what the end of its hard lifetime does. Only follows `RekeyTimesListed.lifetimes`."""

    client: ClientId
    state: ClientState
    outbound_spi: int


class DiscardKey(Effect, frozen=True):
    """Stop using an expired key before the IKE daemon can end its CHILD_SA. Only follows `lifetimes`, too.

    The client is blocked until `UnblockClient`, and the inbound SA gets the random key of `decoy`.
    """

    client: ClientId
    state: ClientState
    decoy: ChildSa
