"""The entries of all clients, with indexes that are derived from their goals and phases."""

from collections import OrderedDict

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.reconciler.client_parts import sa_ids, sa_pairs
from gossipsa.backends.reconciler.entry import (
    Empty,
    Entry,
    Forwarding,
    KernelOnly,
    Serving,
    Staged,
    Suspended,
)
from gossipsa.backends.reconciler.numbers import KeyHistory
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, IkeSpis

_HISTORIES_MAX = 32_768
"""How many removed clients are remembered. The core gives up every range that it has allowed to send."""


class Table:
    """Only `refresh` and `note_forwarding` write the indexes.

    Attributes:
        staged: the clients that have no traffic yet.
        unconfirmed: the clients that have not answered yet.
        not_imported: the served clients that the IKE daemon lacks.
        suspended: those of them that have no traffic.
        unusable: the clients that are waiting for a rekey.
    """

    def __init__(self) -> None:
        self.entries: dict[ClientId, Entry] = {}
        self.staged: set[Entry] = set()
        self.unconfirmed: set[Entry] = set()
        self.not_imported: set[Entry] = set()
        self.suspended: set[Entry] = set()
        self.unusable: set[Entry] = set()
        self.by_sa: dict[SaId, Entry] = {}
        self.by_ike_sa: dict[IkeSpis, Entry] = {}
        self._kinds: dict[Entry, object] = {}
        self._indexed: dict[Entry, tuple[ClientState, tuple[SaId, ...]]] = {}
        self._histories: OrderedDict[ClientId, KeyHistory] = OrderedDict()

    def open(self, client: ClientId, state: ClientState) -> Entry:
        return self.admit(Entry(client, state, KeyHistory()))

    def admit(self, entry: Entry) -> Entry:
        """Add a new entry, and give it the history of the client's earlier stay."""
        entry.history = self._histories.pop(entry.client, entry.history)
        self.entries[entry.client] = entry
        return entry

    def note_forwarding(self, entry: Entry) -> None:
        """A quicker `refresh`, for a new entry whose goal is `Forwarding`."""
        self.unconfirmed.add(entry)
        self._indexed[entry] = (entry.state, ())
        self.by_ike_sa[entry.state.ike_sa.spis] = entry

    def close(self, entry: Entry) -> None:
        del self.entries[entry.client], self._kinds[entry]
        self._unindex(entry)
        if entry.history != KeyHistory():
            self._histories[entry.client] = entry.history
            if len(self._histories) > _HISTORIES_MAX:
                self._histories.popitem(last=False)

    def is_foreign(self, sa_id: SaId, entry: Entry) -> bool:
        """Tell whether a served client has an unrelated SA whose SPI happens to be one of this client's."""
        other = self.by_sa.get(sa_id, entry)
        if other is entry:
            return False
        own, others = (
            {(pair[0].spi, pair[1].spi) for pair in sa_pairs(each.state) if sa_id in pair}
            for each in (entry, other)
        )
        return bool(own and others) and own.isdisjoint(others)

    def refresh(self, entry: Entry) -> None:
        goal, phase = type(entry.goal), type(entry.phase)
        if self._kinds.get(entry) != (kind := (goal, phase, bool(entry.unusable))):
            self._kinds[entry] = kind
            for index in (self.staged, self.unconfirmed, self.not_imported, self.suspended, self.unusable):
                index.discard(entry)
            if goal is Staged and phase is not Empty:
                self.staged.add(entry)
            if goal is Staged or goal is Forwarding:
                self.unconfirmed.add(entry)
            if goal is Serving and phase in (KernelOnly, Suspended):
                self.not_imported.add(entry)
            if phase is Suspended:
                self.suspended.add(entry)
            if entry.unusable:
                self.unusable.add(entry)
        known = self._indexed.get(entry)
        if known is None or known[0] is not entry.state or (goal is Serving) != bool(known[1]):
            self._unindex(entry)
            ids = sa_ids(entry.state) if goal is Serving else ()
            self._indexed[entry] = (entry.state, ids)
            self.by_sa.update(dict.fromkeys(ids, entry))
            self.by_ike_sa[entry.state.ike_sa.spis] = entry

    def _unindex(self, entry: Entry) -> None:
        if entry in self._indexed:
            state, ids = self._indexed.pop(entry)
            # One connection can have two client IDs for a moment.
            if self.by_ike_sa.get(state.ike_sa.spis) is entry:
                del self.by_ike_sa[state.ike_sa.spis]
            for sa_id in ids:
                if self.by_sa.get(sa_id) is entry:
                    del self.by_sa[sa_id]
