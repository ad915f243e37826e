"""What takers and holders have to say of single clients: gathered during a run, and sent many a message."""

from __future__ import annotations

from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.model.failover_messages import (
    AnswerOffers,
    Claim,
    ClientClaim,
    CloseWindows,
    EndClaims,
    OfferAnswer,
    OfferOutcome,
)
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import CounterUpdate, RecordVersion, ReturnRecords, in_parts
from gossipsa.identifiers import ClientId, Epoch, GatewayName


class Notices:
    """Claims, their ends, and what owners are told of their clients."""

    def __init__(self, *, peers: Members, outbox: Outbox) -> None:
        self._peers = peers
        self._outbox = outbox
        self._claims: dict[tuple[GatewayName, GatewayName], list[ClientClaim]] = {}
        """By holder, and by the owner that is thought dead."""
        self._ended: dict[GatewayName, list[RecordVersion]] = {}
        self._answers: dict[GatewayName, list[OfferAnswer]] = {}
        self._last_numbers: dict[GatewayName, list[CounterUpdate]] = {}

    def claim(self, to: GatewayName, claim: ClientClaim, *, owner: GatewayName) -> None:
        """Asks a holder for a client of `owner`."""
        self._claims.setdefault((to, owner), []).append(claim)

    def end_claim(self, to: GatewayName, client: ClientId, epoch: Epoch) -> None:
        """Lets a holder know that the client did not answer us: the next one may try."""
        self._ended.setdefault(to, []).append(RecordVersion(client=client, epoch=epoch, sequence=0))

    def tell_owner(
        self, to: GatewayName, client: ClientId, epoch: Epoch, outcome: OfferOutcome, next_message_id: int = 0
    ) -> None:
        """What became of its client. `epoch` is the owner's."""
        answer = OfferAnswer(client=client, epoch=epoch, outcome=outcome, next_message_id=next_message_id)
        self._answers.setdefault(to, []).append(answer)

    def close_windows(self, owner: GatewayName, update: CounterUpdate) -> None:
        """What our kernel received last of its client."""
        self._last_numbers.setdefault(owner, []).append(update)

    def tell_of_call(self, case: ClientContext, owner: GatewayName, outcome: OfferOutcome) -> None:
        """The same of a takeover, with the message ID that the client expects after our call."""
        attempt = case.attempt
        next_message_id = attempt.redirect.next_message_id if attempt.redirect is not None else 0
        self.tell_owner(owner, case.client, attempt.base, outcome, next_message_id)

    def leave_called_to(self, case: ClientContext, owner: GatewayName) -> None:
        """The client of a takeover may have obeyed us, unheard: its owner finds out, and calls it back."""
        if case.attempt.told and not case.attempt.consented:
            self.tell_of_call(case, owner, OfferOutcome.GAVE_UP)

    def leave_to(
        self, record: ClientRecord, owner: GatewayName, connection: RecordVersion | None = None
    ) -> None:
        """A client that we owned is another gateway's, which calls it if it does not hear it.

        Args:
            connection: the other gateway's record, if that is under another id.
        """
        known = connection or record
        # On the IKE_SA of another connection we have sent it nothing.
        next_message_id = 0 if connection is not None else record.state.ike_sa.message_id_initiator
        untaken = record.first_untaken
        if connection is None and untaken is not None and untaken.spis == record.state.ike_sa.spis:
            # mark: yielding-owner-reports-redirect
            next_message_id = untaken.message_id
        self.tell_owner(owner, known.client, known.epoch, OfferOutcome.GAVE_UP, next_message_id)

    def remind_restarted_owner(self, record: ClientRecord) -> bool:
        """An owner that is not the boot that owns the client may not know of it, and gets the record at once.

        Returns:
            False if it is that boot.
        """
        owner = self._peers.holder(record.owner)
        if owner is not None and owner.boot == record.epoch.boot:
            return False
        self._outbox.send(record.owner, ReturnRecords(records=(record,), last=True))
        return True

    def send(self) -> None:
        """Hands over all that was gathered."""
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
