"""What takers and holders have to say, gathered during a run of the core: many clients share a message."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import TypeVar

from gossipsa.identifiers import ClientId, Epoch, GatewayName
from gossipsa.outbox import Outbox
from gossipsa.replication.messages import CLIENTS_A_MESSAGE_MAX, RecordVersion
from gossipsa.takeover.messages import (
    AnswerOffers,
    Claim,
    ClientClaim,
    EndClaims,
    OfferAnswer,
    OfferOutcome,
)

To = TypeVar("To")
Item = TypeVar("Item")


class GatheredMessages:
    """Claims, their ends, and answers to offers, until they are sent."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._claims: dict[tuple[GatewayName, GatewayName], list[ClientClaim]] = {}
        """By holder, and by the owner that is thought dead."""
        self._ended: dict[GatewayName, list[RecordVersion]] = {}
        self._offer_answers: dict[GatewayName, list[OfferAnswer]] = {}

    def claim(self, to: GatewayName, claim: ClientClaim, *, owner: GatewayName) -> None:
        """Asks a holder for a client of `owner`."""
        self._claims.setdefault((to, owner), []).append(claim)

    def end_claim(self, to: GatewayName, client: ClientId, epoch: Epoch) -> None:
        """Lets a holder know that the client did not answer us: the next one may try."""
        ended = RecordVersion(client=client, epoch=epoch, sequence=0)
        self._ended.setdefault(to, []).append(ended)

    def answer_offer(
        self,
        to: GatewayName,
        client: ClientId,
        epoch: Epoch,
        outcome: OfferOutcome,
        *,
        next_message_id: int = 0,
    ) -> None:
        """Tells an owner what became of its client.

        Args:
            epoch: the owner's, as offered.
        """
        answer = OfferAnswer(client=client, epoch=epoch, outcome=outcome, next_message_id=next_message_id)
        self._offer_answers.setdefault(to, []).append(answer)

    def send(self) -> None:
        """Hands over all that was gathered."""
        for (to, owner), claims in _in_parts(self._claims):
            self._outbox.send(to, Claim(owner=owner, claims=claims))
        self._claims.clear()
        for to, versions in _in_parts(self._ended):
            self._outbox.send(to, EndClaims(versions=versions))
        self._ended.clear()
        for to, answers in self._offer_answers.items():
            self._outbox.send(to, AnswerOffers(answers=tuple(answers)))
        self._offer_answers.clear()


def _in_parts(gathered: Mapping[To, Sequence[Item]]) -> Iterator[tuple[To, tuple[Item, ...]]]:
    """No more clients at a time than a message may have."""
    for to, items in gathered.items():
        for start in range(0, len(items), CLIENTS_A_MESSAGE_MAX):
            yield to, tuple(items[start : start + CLIENTS_A_MESSAGE_MAX])
