"""Limits the unfinished rekeys after a takeover, because the clients' own requests wait behind them.

The window is the number of rekeys that have finished in the last half second. It therefore grows until a
rekey takes that long, which happens once charon, this daemon or a replica is fully loaded.
"""

from collections import deque
from typing import NamedTuple

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.rekey_support import refuses_child_rekeys

WINDOW_MIN = 32
POLL_NS = 20_000_000
_DELAY_NS = 500_000_000


class _Unfinished(NamedTuple):
    until_ns: int
    former_spis: set[int]


class RekeyWindow(FailoverComponent):
    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._unfinished: dict[ClientId, _Unfinished] = {}
        self._finished_ns: deque[int] = deque()
        self._poll_ns = 0

    def size(self, now_ns: int) -> int:
        while self._finished_ns and self._finished_ns[0] <= now_ns - _DELAY_NS:
            self._finished_ns.popleft()
        return max(WINDOW_MIN, len(self._finished_ns))

    def room(self, now_ns: int) -> int:
        """Return how many more rekeys may be requested."""
        if now_ns >= self._poll_ns:
            self._poll_ns = now_ns + POLL_NS
            for client, rekey in tuple(self._unfinished.items()):
                context = self._contexts.ours(client)
                if context is None or now_ns >= rekey.until_ns:
                    del self._unfinished[client]
                elif _has_finished(context, rekey.former_spis):
                    del self._unfinished[client]
                    self._finished_ns.append(now_ns)
        return self.size(now_ns) - len(self._unfinished)

    def add(self, context: ClientContext, now_ns: int) -> None:
        """Count a requested rekey, for just so long that silent clients get the configured pace."""
        if not refuses_child_rekeys(context.ike_sa):
            until_ns = now_ns + WINDOW_MIN * self._settings.rekey_interval_ns
            spis = {key.outbound_spi for key in context.record.keys}
            self._unfinished[context.client] = _Unfinished(until_ns, spis)


def _has_finished(context: ClientContext, former_spis: set[int]) -> bool:
    """True once the replicas have the new key. Without it, a second failure would cost the traffic."""
    has_new_key = any(key.outbound_spi not in former_spis for key in context.record.keys)
    return has_new_key and len(context.owned.with_whole_state()) >= len(context.owned.copies)
