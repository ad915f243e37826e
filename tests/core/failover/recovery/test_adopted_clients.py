"""A client that was found with the IKE daemon, and that another gateway has under another id."""

from random import Random

import msgspec
import pytest

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.ownership.conflict import FRESH_NS, PATIENCE_NS
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.ownership.own_clients import OwnClients
from gossipsa.core.failover.protection.eligibility import Eligibility
from gossipsa.core.failover.takeover.pinholes import NatPinholes
from gossipsa.core.failover.takeover.redirected_owners import RedirectedOwners
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.failover.virtual_ips.address_book import AddressBook
from gossipsa.core.model.failover_messages import Ownership
from gossipsa.core.model.replication_messages import RecordVersion
from gossipsa.identifiers import ClientId
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import CLIENT, RIVAL, SPOKE_NS, Owner


def test_silent_client_is_yielded_to_a_rival_with_the_same_ike_sa_and_not_asked() -> None:
    """It would obey, and leave the gateway that serves it."""
    owner = Owner()
    connection = RecordVersion(client=ClientId(bytes([1]) * 16), epoch=RIVAL.epoch, sequence=1)
    rival = msgspec.structs.replace(RIVAL, connection=connection, is_same=True)
    assert not owner.meet(SPOKE_NS, rival)
    owner.deadlines.tick(now_ns=SPOKE_NS + PATIENCE_NS + FRESH_NS)
    assert owner.context.evidence.to_ask is None
    assert CLIENT not in owner.replicator


@pytest.mark.parametrize(("asked", "is_heard"), [(0, True), (1, False)])
def test_client_is_heard_by_child_sas_that_it_made_and_not_by_those_it_was_asked_for(asked, is_heard):
    """Charon tells of the IKE_SA first, of one that connects as of one that is found and rekeyed."""
    owner = Owner()
    shared, conflicts = owner.shared, owner.conflicts
    coordinator = Coordinator(
        shared,
        announcer=owner.announcer,
        redirected_owners=RedirectedOwners(outbox=owner.outbox, earlier=()),
        standing_by=StandingBy(),
        lifetimes=Lifetimes(shared, ages=owner.rekeys.keys.dates, ids=owner.used_message_ids),
        eligibility=Eligibility(shared),
        pinholes=NatPinholes(
            store=shared.store,
            replicator=owner.replicator,
            addresses=shared.advertised_addresses,
            outbox=owner.outbox,
        ),
    )
    own = OwnClients(
        shared,
        coordinator=coordinator,
        conflicts=conflicts,
        connections=Connections(shared, takeovers=coordinator.takeovers, conflicts=conflicts),
        address_book=AddressBook(shared),
    )
    client, state = ClientId(bytes([2]) * 16), make_client_state(Random(2), message_id_initiator=asked)
    own.changed(client, msgspec.structs.replace(state, children=()), now_ns=SPOKE_NS)
    evidence = owner.contexts.ours(client).evidence
    assert evidence.heard_ns is None
    own.changed(client, state, now_ns=SPOKE_NS)
    assert (evidence.heard_ns == SPOKE_NS) == is_heard


@pytest.mark.parametrize("is_same", [False, True])
def test_announcement_alone_shows_that_another_gateway_has_found_the_same_ike_sa(is_same):
    owner = Owner()
    record = owner.context.record
    state = record.state if is_same else make_client_state(Random(2))
    found = msgspec.structs.replace(record, client=ClientId(bytes([2]) * 16), owner="z", state=state)
    told = Ownership.under_another_id(RecordVersion.of(record), found)
    connections = Connections(owner.shared, takeovers=None, conflicts=owner.conflicts)
    assert connections.is_same(owner.context, told) is is_same
