"""The lifetimes with which a moved client's SAs age as if it had never moved."""

from typing import NamedTuple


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
