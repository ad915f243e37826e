"""Remembers the sessions from before a restart that have ended here, for records that return afterwards.

Such a record would otherwise count as that of a lost client, and a standby would take it over. The session's
`SessionEnd` does not prevent that. Without the record, this instance has given the session the first epoch,
and after a rekey of the IKE_SA another client ID too.
"""

import msgspec

from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.ends import EndKind
from gossipsa.core.replication.peer_index import peer_keys
from gossipsa.ipsec.security_association import ClientState, IkeSpis


class EarlyEnd(msgspec.Struct, gc=False):
    """How and when a session has ended. It contains no key and no identity."""

    kind: EndKind
    at_ns: int
    is_forced: bool = False
    peer: frozenset[bytes] = frozenset()


class EarlyEnds:
    """The latest ends, by IKE_SA and by peer."""

    def __init__(self) -> None:
        self._ends: dict[IkeSpis | bytes, EarlyEnd] = {}

    def add(self, state: ClientState, end: EarlyEnd) -> None:
        end.peer = frozenset(peer_keys(state))
        self._ends.update((ike_sa.spis, end) for ike_sa in state.ike_sas)
        self._ends.update((key, end) for key in peer_keys(state))
        while len(self._ends) > 2 * ENDS_MAX:
            del self._ends[next(iter(self._ends))]

    def find(self, state: ClientState) -> EarlyEnd | None:
        """Return the end of the session that a record describes. The record may have missed a rekey."""
        for ike_sa in state.ike_sas:
            if (end := self._ends.get(ike_sa.spis)) is not None:
                return end
        peer = peer_keys(state)
        ends = filter(None, map(self._ends.get, peer))
        return next((end for end in ends if end.peer.issubset(peer) or end.peer.issuperset(peer)), None)
