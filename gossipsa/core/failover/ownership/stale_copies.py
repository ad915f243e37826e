"""Corrects a presumed owner whose copy is older than what another gateway knows (rule R14).

A presumed ownership has a new epoch, but its keys are only as new as the version that it copied. An owner
with newer keys defends them in a conflict (conflict.py). This module covers the two other cases: a replica
has a newer copy, or the session has ended. That gateway refuses the presumed record, and answers each
retransmission with a correction.

A former owner that was cut off can also miss both a takeover and the end of the session. The new owner
repeats its last announcement, and the former owner resolves the conflict as if the session still existed.
"""

import msgspec

from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.effects import Report
from gossipsa.core.model.ends import EndKind
from gossipsa.core.model.failover_messages import AnnounceOwnership, CorrectPresumption
from gossipsa.core.model.presumption import Presumption
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName


class StaleCopies(FailoverComponent):
    """Sends and applies `CorrectPresumption`."""

    def __init__(self, shared: FailoverDependencies, *, takeovers: Takeovers, conflicts: Conflicts) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._conflicts = conflicts
        self._ended = shared.ended

    def refuse_ended(self, record: ClientRecord) -> bool:
        """Return True if an owner's record is of an ended session. A former owner gets an announcement."""
        end = self._ended.get(record.client)
        if end is None or record.client in self._replicator:
            return False
        if end.last is not None and record.epoch < end.last.epoch:
            self._outbox.send(record.owner, AnnounceOwnership(ownerships=(end.last,)))
            return True
        if end.kind is EndKind.CLOSED and record.presumed is None:
            self._ended.retract(end)
            return False
        return end.covers(record)

    def refuse(self, sender: GatewayName, client: ClientId, epoch: Epoch, source: Presumption | None) -> bool:
        """If a presumed ownership is stale, send its correction and return True."""
        if source is None or client in self._replicator:
            return False
        copy = self._store.get(client)
        if copy is None:
            end = self._ended.get(client)
            last = end.last if end is not None and end.kind is not EndKind.DOUBTFUL else None
            is_stale = last is not None and source.epoch <= (last.presumed or last).epoch
        else:
            is_stale = copy.epoch < epoch and copy.has_newer_keys(source)
        if is_stale:
            # mark: presumption-refused
            self._outbox.send(sender, CorrectPresumption(client=client, epoch=epoch, newer=copy))
        return is_stale

    def hear(self, sender: GatewayInstance, message: CorrectPresumption, *, now_ns: int) -> None:
        """Delete or reinstall a client, unless it has confirmed this gateway meanwhile."""
        context, newer = self._contexts.ours(message.client), message.newer
        if context is None:
            copy = self._store.peek(message.client)
            if newer is None and copy is not None and copy.epoch == message.epoch:
                self._takeovers.drop_copy(message.client, message.epoch, now_ns=now_ns)
            return
        source = context.record.presumed
        if source is None or context.record.epoch != message.epoch or context.in_takeover is not None:
            return
        if newer is None:
            rival = Rival(sender.gateway, message.epoch)
            self._conflicts.give_up(context, rival, is_certain=True, now_ns=now_ns)
        elif newer.client == message.client and newer.is_sound and newer.has_newer_keys(source):
            # mark: newer-copy-installed
            self._reinstall(context, newer, now_ns)

    def _reinstall(self, context: ClientContext, newer: ClientRecord, now_ns: int) -> None:
        """Take the client over again. A key for which this instance has no lane is replaced before use."""
        ours = context.record
        detail = "another replica has a newer copy, from which the client is being reinstalled"
        record = msgspec.structs.replace(
            newer.with_ceilings({key.outbound_spi: key.ceiling for key in ours.keys}),
            owner=ours.owner,
            epoch=ours.epoch,
            # The copy's sequence counts within another epoch, and could lose to our outdated record.
            sequence=newer.sequence if newer.is_from_ticket else ours.sequence + 1,
            replicas=ours.replicas,
            former_owners=ours.former_owners,
            presumed=newer.as_source(),
        ).with_counters(ours.counters)
        attempt = TakeoverAttempt.of(record)
        attempt.released, attempt.with_address = True, context.ike_sa.local.address
        cause = Report("client-ahead", newer.owner, ours.client, detail)
        # If the client has to wait, the correction follows the next retransmission of the record again.
        self._takeovers.reinstallations.take_again(context, record, attempt, now_ns, cause=cause)
