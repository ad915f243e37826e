"""Lets the former owner confirm a planned move in the client's place (rule R16).

After a failure, only the client knows whether the copy is current, so it is sent a request. After
stop-and-copy (address_stops.py), the former owner knows that too, and says so in a `FinalState`. The new
owner then commits the client without any message. If the statement is missing or has a doubt, the client is
contacted as after a failure.
"""

from gossipsa.core.failover.keys.kept_keys import KeptKeys
from gossipsa.core.failover.keys.numbers import ceilings_after_takeover
from gossipsa.core.failover.state.address_stops import AddressStops, Stop
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.dates import spi_of
from gossipsa.core.model.final_states import FinalState, TellFinalStates
from gossipsa.core.model.presumption import digest_of
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.identifiers import GatewayInstance, GatewayName

_NOT_STATED = "its former owner has not stated its final state"
_DROPPED_NS = 60_000_000_000


class FinalStates(FailoverComponent):
    """Sends the statements, and keeps those that arrive until their clients are committed."""

    def __init__(self, shared: FailoverDependencies, *, stops: AddressStops, keys: KeptKeys) -> None:
        super().__init__(shared)
        self._stops = stops
        self._keys = keys
        self._received = shared.final_states
        self._unsent: dict[GatewayName, list[FinalState]] = {}
        self._now_ns = 0
        """The end of the last run."""

    # The former owner

    def releasing(self, context: ClientContext) -> None:
        """Queue the statement on a client that is about to be released."""
        stop = self._stops.get(context.ike_sa.local.address)
        if stop is None or stop.target is None or not stop.has_left:
            return
        record = stop.records.get(context.client, context.record)
        ike_age_ms, key_ages = self._keys.ages(context, self._now_ns)
        state = FinalState(
            client=record.client,
            epoch=record.epoch,
            sequence=record.sequence,
            digest=digest_of(record.state),
            message_id=record.state.ike_sa.message_id_initiator,
            doubt=_doubt(context, stop) or _symptom(context, self._now_ns),
            ike_age_ms=ike_age_ms,
            key_ages=key_ages,
        )
        self._unsent.setdefault(stop.target.gateway, []).append(state)

    def gateway_restarted(self, name: GatewayName) -> None:
        """Raise the ceilings of the clients whose address has left for that gateway.

        Its earlier instance may have sent to them without a claim that arrived here. The clients would then
        drop the packets of the next instance, whose lanes are lower.
        """
        for address in self._stops.passed_to(name):
            for record in [owned.record for owned in self._replicator.owned_at(address)]:
                # mark: restarted-target-starts-higher
                self._replicator.note_sent_by_others(record.client, ceilings_after_takeover(record))

    def finish(self, *, now_ns: int) -> None:
        """Send the statements ahead of this run's releases."""
        self._now_ns = now_ns
        while self._unsent:
            name, states = self._unsent.popitem()
            self._outbox.messages[:0] = ((name, TellFinalStates(some)) for some in in_parts(states))

    # The new owner

    def hear(self, sender: GatewayInstance, message: TellFinalStates, *, now_ns: int) -> None:
        """The address may still be on its way: with trap policies, it follows the releases."""
        for state in message.states:
            copy = self._store.peek(state.client)
            if state.epoch.boot == sender.boot and copy is not None and copy.epoch == state.epoch:
                self._received[state.client] = state, now_ns

    def every_second(self, *, now_ns: int) -> None:
        for client in [client for client, (state, _) in self._received.items() if not self._applies(state)]:
            del self._received[client]

    def _applies(self, state: FinalState) -> bool:
        """False once another gateway can have served the client."""
        copy = self._store.peek(state.client)
        if copy is None or copy.epoch != state.epoch:
            return False
        return bool(self._advertised_addresses.is_address_here(copy.address))

    def committed(self, context: ClientContext) -> None:
        """Take over the ages of a client's keys, and report why a planned move was not silent."""
        attempt = context.attempt
        state, heard_ns = self._received.pop(context.client, (None, 0))
        self._keys.inherit(context, state, stated_ns=heard_ns)
        if attempt.final is None and (state is not None or attempt.is_passed):
            why = _NOT_STATED if state is None else state.doubt or self._why_unused(context)
            self._outbox.report("move-not-silent", client=context.client, detail=why)

    def _why_unused(self, context: ClientContext) -> str:
        if not self._advertised_addresses.may_serve_released(context.ike_sa.local.address):
            return "a gateway is missing, and may serve the client at another site"
        return "its copy was outdated, or it had to be contacted before its final state arrived"


def _symptom(context: ClientContext, now_ns: int) -> str:
    """An exact copy would inherit a wrong replay window, without the evidence against it."""
    dropped_ns = context.evidence.dropped_ns
    is_recent = dropped_ns is not None and now_ns - dropped_ns < _DROPPED_NS
    return "its former owner's kernel has dropped some of its packets" if is_recent else ""


def _doubt(context: ClientContext, stop: Stop) -> str:
    """Return why the client's own state may differ from the record at the stop, or ""."""
    if stop.answer is not None and stop.answer.problem:
        return "its former owner could not hold back IKE messages"
    if stop.answer is None or not stop.answer.follows_reports:
        return "its former owner had a fault, or charon there did not report in time"
    record, ids = stop.records.get(context.client), context.window
    if record is None:
        return "it was in the middle of an IKE exchange"
    # Requests that the IKE daemon has begun since the stop have not left the host.
    state = context.record.state.with_message_ids(
        initiator=record.state.ike_sa.message_id_initiator, responder=context.ike_sa.message_id_responder
    )
    if state != record.state or context.record.epoch != record.epoch:
        return "its SAs changed during the move"
    if state.uncarried or context.remote != context.ike_sa.remote:
        return "its record differs from its real SAs"
    if record.presumed is not None:
        return "it has not answered since an earlier takeover"
    if (
        context.state is not State.OURS
        or context.is_contested
        or context.open_redirect
        or context.ended_redirect
    ):
        return "another gateway had claimed it"
    if ids is None:
        return ""
    # A request that overtakes the IKE daemon's reports also has the IDs watched.
    dated = (each.spi for each in record.dates.sas) if record.dates else ()
    is_untouched = record.epoch.counter == 1 and spi_of(context.ike_sa) in dated
    is_certain = ids.is_certain or (is_untouched and not (ids.wanted or ids.is_restored))
    is_known = is_certain and ids.position == state.ike_sa.message_id_initiator
    return "" if is_known else "the message ID that it expects is not known for certain"
