"""Counts this gateway's sessions by strongSwan connection, so that a branch that is down shows as 0."""

from collections import Counter
from collections.abc import Iterable

from gossipsa.core.model.effects import OwnedClientChanged
from gossipsa.core.model.ikev1 import Ikev1Peer
from gossipsa.plain_text import encodable

LABELS_MAX = 1_000
OTHERS = "(others)"


class ConnectionSessions:
    """A running count, which `follow` must be given every change of the owned clients."""

    def __init__(self) -> None:
        self._owned: Counter[str] = Counter()

    def follow(self, change: OwnedClientChanged) -> None:
        if change.after is not None:
            self._owned[change.after.state.ike_sa.connection] += 1
        if change.before is not None:
            name = change.before.state.ike_sa.connection
            self._owned[name] -= 1
            if not self._owned[name]:
                del self._owned[name]

    def by_label(self, loaded: Iterable[str], ikev1: Iterable[Ikev1Peer]) -> dict[str, int]:
        """The counts, with 0 for the other loaded connections. Beyond `LABELS_MAX`, zeros go first."""
        used = self._owned + Counter(peer.connection for peer in ikev1)
        names = [*sorted(used), *sorted(name for name in loaded if name not in used)]
        counts = {encodable(name): used[name] for name in names[:LABELS_MAX]}
        if rest := sum(used[name] for name in names[LABELS_MAX:]):
            counts[OTHERS] = rest
        return counts
