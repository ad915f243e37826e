"""Detects clients that send to a replica although their owner is alive.

This happens when a gateway wrongly declares the owner dead, redirects its clients, and dies before reporting
that. Its next instance knows nothing of the redirect, and its IKE daemon ignores the clients, while the owner
considers them idle. But the gateway receives copies of their records again, and with them the keys. It can
then authenticate a client's next request and notify the owner, which reclaims the client (reclaim.py).
"""

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.failover_messages import AnswerOffers, OfferAnswer, OfferOutcome
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ikev2.authenticity import is_recent_request
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.message import open_message
from gossipsa.ikev2.sa_keys import ike_keys_of
from gossipsa.ipsec.security_association import IkeSpis

_PROBES_UNANSWERED = 3
"""An owner that has just taken the client over may answer only the second probe."""
_PROBERS_MAX = 1_024


class StrayClients(FailoverComponent):
    """Reports stray clients to their owners."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        coordinator: Coordinator,
        connections: Connections,
    ) -> None:
        super().__init__(shared)
        self._coordinator = coordinator
        self._connections = connections
        self._probes: dict[ClientId, tuple[int, int]] = {}
        """The message ID of each roaming client's last path probe, and how often that has arrived."""

    def hear(self, header: Header, data: bytes, source: Endpoint) -> None:
        """Notify the owner if an IKE message is a recent authentic request from another gateway's client."""
        if header.is_response:
            return
        record = self._store.of_ike_sa(IkeSpis(header.spi_i, header.spi_r))
        if (
            record is None
            or not self._peers.is_live(record.owner)
            or self._coordinator.state_of(record.client) is not None
            or self._awaits_release(record)
            or not is_recent_request(header, data, record.state.ike_sa)
            or self._connections.claim_if_served(record)
            or self._may_be_answered(record, data, source)
        ):
            return
        # mark: client-astray
        self._outbox.report("client-astray", client=record.client, gateway=record.owner)
        answer = OfferAnswer(
            client=record.client,
            epoch=record.epoch,
            outcome=OfferOutcome.GAVE_UP,
            next_message_id=record.state.ike_sa.message_id_initiator,
            remote=source,
        )
        self._outbox.send(record.owner, AnswerOffers(answers=(answer,)))

    def _may_be_answered(self, record: ClientRecord, data: bytes, source: Endpoint) -> bool:
        """True for a roaming client's first path probes, which go to all gateways that it knows.

        If a reclaim overtakes the owner's response, strongSwan omits its address update, and the owner never
        learns of a new NAT. And a client that is served behind a partition would return to outdated keys.
        """
        ike_sa = record.state.ike_sa
        is_whole = all(map(self._peers.is_live, self._isolation.last_failed))
        is_bound = self._advertised_addresses.binds_clients(ike_sa.local.address)
        if is_whole and not is_bound:
            # This gateway may have redirected the client, whose probes would soon time out.
            return False
        # A client that roams into a NAT can keep its public address and port.
        is_in_place = source == ike_sa.remote and not is_bound
        if is_in_place or (probe := open_message(data, ike_keys_of(ike_sa))).payloads:
            return False
        last, count = self._probes.pop(record.client, (0, 0))
        count = count + 1 if last == probe.message_id else 1
        self._probes[record.client] = probe.message_id, count
        if len(self._probes) > _PROBERS_MAX:
            del self._probes[next(iter(self._probes))]
        return count < _PROBES_UNANSWERED

    def _awaits_release(self, record: ClientRecord) -> bool:
        """True if the client has only followed its address. Its owner could not reclaim it."""
        address, addresses = record.state.ike_sa.local.address, self._advertised_addresses
        return addresses.binds_clients(address) and addresses.is_held_alone(address)
