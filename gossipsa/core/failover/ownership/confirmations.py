"""Contacts the clients of a crowd, once the IKE daemon has them.

A **crowd** is a large group that has traffic at its service address. Its clients are committed as presumed
(rule R14), without waiting for their silence. Only the rekey needs a client's answer, and thousands of path
tests and requests would delay the imports, for which the clients' own requests are waiting.
"""

from collections import OrderedDict

from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.contact import may_contact
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import SendIke
from gossipsa.identifiers import ClientId

_AT_ONCE, _INTERVAL_NS = 16, 250_000_000
"""About three times the default pace of the rekeys that follow."""
_QUICK_INTERVAL_NS = 80_000_000
"""While the rekeys keep up with the confirmations. It shrinks as their window grows."""
_IMPORTING_NS = 1_000_000_000
"""The driver has announced its imports this long after the last commit."""


class Confirmations(FailoverComponent):
    """The clients whose exchange is put off. One whose answer is needed earlier does not wait here."""

    def __init__(self, shared: FailoverDependencies, *, repair: UsedMessageIds, rekeys: PacedRekeys) -> None:
        super().__init__(shared)
        self._repair, self._rekeys = repair, rekeys
        self._heard: OrderedDict[ClientId, None] = OrderedDict()
        self._silent: OrderedDict[ClientId, None] = OrderedDict()
        self._due_ns = 0

    def add(self, context: ClientContext, now_ns: int) -> None:
        self._silent[context.client] = None
        self._due_ns = now_ns + _IMPORTING_NS

    def hurry(self, context: ClientContext) -> None:
        """Let a client that sends go first, because its packets can be replayed until the rekey."""
        self._silent.pop(context.client, None)
        self._heard[context.client] = None
        if context.remote != context.ike_sa.remote:
            # If it has roamed with its former owner, it has no traffic until it has answered.
            self._heard.move_to_end(context.client, last=False)

    def next_deadline_ns(self) -> int | None:
        return self._due_ns if self._heard or self._silent else None

    def tick(self, *, now_ns: int) -> None:
        if now_ns < self._due_ns:
            return
        speed = self._rekeys.speed(now_ns)
        interval_ns = int(_QUICK_INTERVAL_NS / speed) if speed else _INTERVAL_NS
        for _ in range(min(_AT_ONCE, len(self._heard) + len(self._silent))):
            self._due_ns, is_heard = now_ns + interval_ns, bool(self._heard)
            context = self._contexts.ours((self._heard or self._silent).popitem(last=False)[0])
            if context is not None and context.is_put_off:
                self._contact(context, is_heard=is_heard, now_ns=now_ns)

    def _contact(self, context: ClientContext, *, is_heard: bool, now_ns: int) -> None:
        if is_heard and context.state is State.OURS:
            self._repair.confirm(context, now_ns=now_ns)
            return
        self._repair.take_up(context, now_ns=now_ns)
        # A client that answers the path test, or sends a keepalive, is then asked to confirm.
        ike_sa = context.ike_sa
        paths = self._advertised_addresses.paths_from(ike_sa.local.address)
        if paths is not None and may_contact(context, self._isolation, now_ns=now_ns):
            for data in paths.test(ike_sa.local, ike_sa.remote, ike_sa.spis):
                self._outbox.do(SendIke(source=ike_sa.local, destination=ike_sa.remote, data=data))
