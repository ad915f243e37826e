"""Clients that speak to a gateway which keeps a copy of their record, though their owner lives.

A gateway that took the owner for dead told them to come, and died before the owner could hear of it. Its
next boot knows nothing of that, and its IKE daemon ignores them; to the owner they are like clients that have
nothing to say. But the gateway gets a copy of the record again, and with it the keys: it knows the client
when that asks for something, and tells the owner, which calls the client back (handover.py).
"""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.header import Header
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.outbox import Outbox
from gossipsa.replication.record import ClientRecord
from gossipsa.replication.store import RecordStore
from gossipsa.takeover.expected_requests import is_recent_request
from gossipsa.takeover.messages import AnswerOffers, OfferAnswer, OfferOutcome
from gossipsa.takeover.peers import Peers


class StrayClients:
    """Hears them, and tells their owners.

    Args:
        is_being_taken: True for a client with which a takeover of ours has begun.
        claim_if_served: tells the owner of a record that the client is ours, if it is under another id.
    """

    def __init__(
        self,
        *,
        peers: Peers,
        store: RecordStore,
        is_being_taken: Callable[[ClientId], bool],
        claim_if_served: Callable[[ClientRecord], bool],
        outbox: Outbox,
    ) -> None:
        self._peers = peers
        self._store = store
        self._is_being_taken = is_being_taken
        self._claim_if_served = claim_if_served
        self._outbox = outbox

    def hear(self, header: Header, data: bytes, source: Endpoint) -> None:
        """An IKE message arrived, perhaps of a client that should be elsewhere."""
        if header.is_response:
            return
        record = self._store.of_ike_sa(IkeSpis(header.spi_i, header.spi_r))
        if (
            record is None
            or not self._peers.is_live(record.owner)
            or self._is_being_taken(record.client)
            or not is_recent_request(header, data, record.state.ike_sa)
            or self._claim_if_served(record)
        ):
            return
        self._outbox.report("client-astray", client=record.client, gateway=record.owner)
        answer = OfferAnswer(
            client=record.client,
            epoch=record.epoch,
            outcome=OfferOutcome.GAVE_UP,
            next_message_id=record.state.ike_sa.message_id_initiator,
            remote=source,
        )
        self._outbox.send(record.owner, AnswerOffers(answers=(answer,)))
