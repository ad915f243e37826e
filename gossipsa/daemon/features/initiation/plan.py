"""Decides what a tunnel needs on the holder of its address. No IO."""

from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass

from gossipsa.backends.strongswan.vici.sa_listing import ESTABLISHED, ListedIkeSa
from gossipsa.ipsec.security_association import IkeSpis

_UP = (ESTABLISHED, "REKEYING")
_ENDING = ("REKEYED", "DELETING", "DESTROYING")


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """The next step for one tunnel. Without any, the tunnel is as it should be."""

    wait: bool = False
    terminate: tuple[ListedIkeSa, ...] = ()
    initiate: tuple[str, ...] = ()
    """Names of children."""


def plan_for(
    wanted: Set[str], sas: Sequence[ListedIkeSa], *, owned: Set[IkeSpis], imported: Collection[IkeSpis]
) -> Plan:
    """Compare a connection's IKE_SAs with the children that should be up.

    Args:
        owned: its IKE_SAs that this gateway owns, including those that only the kernel carries so far.
        imported: those of them that this charon did not negotiate.
    """
    live = [sa for sa in sas if sa.state not in _ENDING]
    if owned - {sa.spis for sa in sas} or any(sa.state not in _UP or sa.is_creating_child for sa in live):
        return Plan(wait=True)
    # If charon connected during the import, keep its IKE_SA: INITIAL_CONTACT may have ended the other one.
    fresh = [sa for sa in live if sa.we_initiated and sa.spis not in imported]
    replaced = tuple(sa for sa in live if sa.spis in imported and any(_replaces(new, sa) for new in fresh))
    if replaced:
        return Plan(terminate=replaced)
    return Plan(initiate=tuple(sorted(wanted - {child.name for sa in live for child in sa.children})))


def is_unanswered(sa: ListedIkeSa) -> bool:
    """True for an attempt of which the peer knows nothing that matters, so that it can be cancelled."""
    return sa.we_initiated and sa.state in ("CREATED", "CONNECTING") and not any(sa.spis.responder)


def _replaces(new: ListedIkeSa, old: ListedIkeSa) -> bool:
    if new.remote is None or old.remote is None or new.remote.address != old.remote.address:
        return False
    return not {child.name for child in new.children}.isdisjoint(child.name for child in old.children)
