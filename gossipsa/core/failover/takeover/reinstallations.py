"""Replaces all that the kernel and the IKE daemon have of an owned client, by a takeover without a claim.

Giving up ownership forfeits the range that this instance is sending in, so each reinstallation costs
sequence numbers. Every caller has to try again later if `why_not_reinstall` refuses.
"""

from collections.abc import Callable

import msgspec

from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import Event, State
from gossipsa.core.model.effects import RemoveClient, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.ipsec.security_association import ChildSa, ClientState


class Reinstallations(FailoverComponent):
    """Each method returns False, and does nothing, if the client may not be reinstalled now.

    Args:
        before: called with each client whose reinstallation begins.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        numbers: TakeoverNumbers,
        before: Callable[[ClientContext], None],
    ) -> None:
        super().__init__(shared)
        self._numbers, self._before = numbers, before

    def why_not_reinstall(self, context: ClientContext) -> str:
        """Return why an owned client may not be reinstalled now, or ""."""
        if context.state is not State.OURS or self._shared.address_stops.get(context.ike_sa.local.address):
            return "it is being moved"
        if context.is_contested or context.open_redirect or context.ended_redirect:
            return "another gateway may be serving it"
        if self._has_ended(context):
            return "its session has ended"
        if self._ike_daemon.is_stopped:
            return "the IKE daemon could not import it"
        if context.record.state.lacks_keys:
            # That SA would be removed with its policies, and the client's traffic would leave in the clear.
            return "the keys of a CHILD_SA are unknown"
        return ""

    def reinstall(
        self,
        context: ClientContext,
        state: ClientState,
        now_ns: int,
        *,
        request: bytes = b"",
        cause: Report | None = None,
    ) -> bool:
        """Reinstall a client with a corrected state, and give the IKE daemon its unanswered request."""
        spis = {each.outbound_spi for each in state.children}
        keys = tuple(key for key in context.record.keys if key.outbound_spi in spis)
        record = msgspec.structs.replace(context.record, state=state, keys=keys).with_counters(())
        attempt = self.attempt_for(context, record)
        attempt.request = request
        attempt.heard_at(context.remote)
        return self.take_again(context, record, attempt, now_ns, cause=cause)

    def recreate(
        self, context: ClientContext, lost: tuple[ChildSa, ...], now_ns: int, *, cause: Report | None = None
    ) -> bool:
        """Reinstall a client with placeholders for lost CHILD_SAs. They have no lanes, so are rekeyed."""
        if self.why_not_reinstall(context):
            return False
        ours, ike_sa = context.record, context.ike_sa
        placeholders = (
            msgspec.structs.replace(each, ike_spis=ike_sa.spis, nonce_i=self._entropy(len(each.nonce_i)))
            for each in lost
        )
        state = msgspec.structs.replace(ours.state, children=(*ours.state.children, *placeholders))
        record = msgspec.structs.replace(ours.with_counters(()), state=state)
        record = msgspec.structs.replace(record, keys=ours.keys + record.as_from_ticket().keys[-len(lost) :])
        return self.take_again(context, record, self.attempt_for(context, record), now_ns, cause=cause)

    def attempt_for(self, context: ClientContext, record: ClientRecord) -> TakeoverAttempt:
        attempt, address = TakeoverAttempt.of(record), context.ike_sa.local.address
        attempt.released = True
        if self._advertised_addresses.is_address_here(address):
            attempt.with_address = address
        return attempt

    def take_again(
        self,
        context: ClientContext,
        record: ClientRecord,
        attempt: TakeoverAttempt,
        now_ns: int,
        *,
        cause: Report | None = None,
    ) -> bool:
        """Replace a client's SAs with those of `record`. `cause` is reported if that begins."""
        if self.why_not_reinstall(context):
            return False
        if cause is not None:
            self._outbox.do(cause)
        self._before(context)
        ours = self._contexts.disown(context, is_released=True)
        self._outbox.do(RemoveClient(client=ours.client, epoch=ours.epoch, state=ours.state))
        self._store.put(RecordCopy(record=record))
        attempt.is_again = True
        self._numbers.choose(attempt, record)
        self._contexts.begin_takeover(ours.client, attempt, now_ns=now_ns)
        self._contexts.fire(context, Event.OWNER_CONSENTED, now_ns=now_ns)
        return True
