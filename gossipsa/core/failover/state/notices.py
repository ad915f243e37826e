"""Collects per-client mesh messages during a run of the core, and sends them in batches."""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.model.failover_messages import (
    AnswerOffers,
    Claim,
    ClientClaim,
    CloseWindows,
    EndClaims,
    OfferAnswer,
    OfferOutcome,
)
from gossipsa.core.model.members import Members, is_current
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import CounterUpdate, RecordVersion, ReturnRecords, in_parts
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName


class Notices:
    """Pending claims, ends of claims, outcomes for owners, and final sequence numbers."""

    def __init__(self, *, peers: Members, outbox: Outbox) -> None:
        self._peers = peers
        self._outbox = outbox
        self._claims: dict[tuple[GatewayName, GatewayName], list[ClientClaim]] = {}
        """Keyed by recipient, and by the owner that is believed dead."""
        self._ended: dict[GatewayName, list[RecordVersion]] = {}
        self._answers: dict[GatewayName, list[OfferAnswer]] = {}
        self._last_numbers: dict[GatewayName, list[CounterUpdate]] = {}

    def claim(self, to: GatewayName, claim: ClientClaim, *, owner: GatewayName) -> None:
        """Ask the replica `to` for consent to take over a client of `owner`."""
        self._claims.setdefault((to, owner), []).append(claim)

    def end_claim(self, to: GatewayName, client: ClientId, epoch: Epoch) -> None:
        """Tell a replica that this gateway's takeover has failed, so that the next replica can try."""
        self._ended.setdefault(to, []).append(RecordVersion(client=client, epoch=epoch, sequence=0))

    def tell_owner(
        self, to: GatewayName, client: ClientId, epoch: Epoch, outcome: OfferOutcome, next_message_id: int = 0
    ) -> None:
        """Report the outcome of an offer or a takeover to the client's owner. `epoch` is the owner's."""
        answer = OfferAnswer(client=client, epoch=epoch, outcome=outcome, next_message_id=next_message_id)
        self._answers.setdefault(to, []).append(answer)

    def close_windows(self, owner: GatewayName, update: CounterUpdate) -> None:
        """Send the owner the local kernel's last counters, so that it can advance its replay windows."""
        self._last_numbers.setdefault(owner, []).append(update)

    def report_redirect(self, context: ClientContext, owner: GatewayName, outcome: OfferOutcome) -> None:
        """Report a takeover's outcome to the owner, with the message ID that follows the redirect."""
        attempt = context.attempt
        next_message_id = attempt.redirect.next_message_id if attempt.redirect is not None else 0
        self.tell_owner(owner, context.client, attempt.base, outcome, next_message_id)

    def ask_to_reclaim(self, context: ClientContext, owner: GatewayName) -> None:
        """Ask the owner to reclaim a client whose takeover was aborted after a redirect was sent.

        The client may have followed the redirect although no response arrived.
        """
        if context.attempt.has_sent and not context.attempt.consented:
            self.report_redirect(context, owner, OfferOutcome.GAVE_UP)

    def leave_to(
        self, record: ClientRecord, owner: GatewayName, connection: RecordVersion | None = None
    ) -> None:
        """Tell `owner` that this gateway gave up a client. `owner` reclaims the client if it stays silent.

        Args:
            connection: the other gateway's record, if it has another client ID.
        """
        known = connection or record
        # This gateway has sent no requests on another connection's IKE_SA.
        next_message_id = 0 if connection is not None else record.state.ike_sa.message_id_initiator
        untaken = record.first_untaken
        if connection is None and untaken is not None and untaken.spis == record.state.ike_sa.spis:
            # mark: yielding-owner-reports-redirect
            next_message_id = untaken.message_id
        self.tell_owner(owner, known.client, known.epoch, OfferOutcome.GAVE_UP, next_message_id)

    def remind_restarted_owner(self, record: ClientRecord) -> bool:
        """Return the record to its owner if the owner has restarted, and so may not know the client.

        Returns:
            False, and sends nothing, if the instance that owns the record is still the current one.
        """
        owner = GatewayInstance(record.owner, record.epoch.boot)
        if is_current(self._peers, owner):
            return False
        self._outbox.send(record.owner, ReturnRecords(records=(record,), last=True))
        return True

    def send(self) -> None:
        """Put all collected messages into the outbox."""
        for (to, owner), claims in self._claims.items():
            for part in in_parts(claims):
                self._outbox.send(to, Claim(owner=owner, claims=part))
        self._claims.clear()
        for to, versions in self._ended.items():
            for ended in in_parts(versions):
                self._outbox.send(to, EndClaims(versions=ended))
        self._ended.clear()
        for to, answers in self._answers.items():
            for given in in_parts(answers):
                self._outbox.send(to, AnswerOffers(answers=given))
        self._answers.clear()
        for to, updates in self._last_numbers.items():
            for closing in in_parts(updates):
                self._outbox.send(to, CloseWindows(updates=closing))
        self._last_numbers.clear()
