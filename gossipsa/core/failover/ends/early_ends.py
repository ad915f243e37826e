"""Matches ends with records by IKE_SA, where a start without a restart store has lost the client ID.

Such an instance can see a session end before its record returns, and may have given the session another
client ID and the first epoch. So no `SessionEnd` covers that record, and a standby would take it over.
"""

from collections.abc import Iterator

from gossipsa.core.failover.ends.deletions import DELIBERATE, KEPT_S, Deleted
from gossipsa.core.model.end_table import ENDS_MAX
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.peer_index import peer_keys
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, IkeSpis

_LEFT_BEHIND_MAX = 1_024


class EarlyEnds:
    """Deletions that await a record, and records that await a deletion."""

    def __init__(self) -> None:
        self._ends: dict[IkeSpis | bytes, Deleted] = {}
        self._absent: dict[IkeSpis, Ownership] = {}
        """The returned records whose deletions may still be in the backlog, because charon was down."""
        self._left_behind: dict[IkeSpis, ClientId] = {}
        self._unrecorded: set[IkeSpis] = set()
        self._quiet_s = 0

    def add(self, state: ClientState, deleted: Deleted, *, has_record: bool) -> None:
        """Note the end of a session from before the restart. Its record may have missed a rekey."""
        deleted.peer = frozenset(peer_keys(state))
        keys: list[IkeSpis | bytes] = [*(ike_sa.spis for ike_sa in state.ike_sas), *deleted.peer]
        for key in keys:
            _put(self._ends, key, deleted)
        if not has_record:
            self.found(state.ike_sa.spis, deleted)

    def found(self, spis: IkeSpis, deleted: Deleted) -> Ownership | None:
        """Note the deletion of an IKE_SA without a record. Return its ownership if it came first."""
        _put(self._ends, spis, deleted)
        last = self._absent.pop(spis, None)
        if last is None and deleted.cause in DELIBERATE and len(self._unrecorded) < ENDS_MAX:
            self._unrecorded.add(spis)
            self._quiet_s = 0
        return last

    def match(self, record: ClientRecord) -> Deleted | None:
        """Return the end of a returned record whose IKE_SA is gone."""
        self._unrecorded.discard(record.state.ike_sa.spis)
        for ike_sa in record.state.ike_sas:
            if (end := self._ends.get(ike_sa.spis)) is not None:
                return end
        _put(self._absent, record.state.ike_sa.spis, Ownership.of(record))
        peer = peer_keys(record.state)
        ends = filter(None, map(self._ends.get, peer))
        return next((end for end in ends if end.peer.issubset(peer) or end.peer.issuperset(peer)), None)

    def may_have_ended(self, record: ClientRecord | None) -> bool:
        """True if the IKE_SA has ended here without its record, which a stale owner may still pass on."""
        return record is not None and record.state.ike_sa.spis in self._unrecorded

    def count_second_in_touch(self) -> None:
        """A session that outlives a minute in touch with all gateways was only stale here."""
        self._quiet_s += 1
        if self._quiet_s >= KEPT_S:
            self._unrecorded.clear()

    def left_behind(self, taken: ClientRecord) -> None:
        """Note an ended session whose former owner is out of touch, and may restart without the record."""
        _put(self._left_behind, taken.state.ike_sa.spis, taken.client, _LEFT_BEHIND_MAX)

    def twins(self, store: RecordStore) -> Iterator[tuple[ClientId, ClientRecord]]:
        """Yield those sessions' IDs, each with the copy that has the same IKE_SA under another ID."""
        for spis, client in self._left_behind.items():
            if (twin := store.of_ike_sa(spis)) is not None and twin.client != client:
                yield client, twin


def _put[Key, Value](table: dict[Key, Value], key: Key, value: Value, size_max: int = 2 * ENDS_MAX) -> None:
    table[key] = value
    if len(table) > size_max:
        del table[next(iter(table))]
