"""Each copy here is looked at once, and again when something changes; its owner is told what came of it."""

from ipaddress import IPv4Address, IPv6Address
from random import Random

import msgspec
import pytest

from gossipsa.core.failover.protection.eligibility import Eligibility
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.model.effects import CheckClients
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import ClientsChecked
from gossipsa.core.model.record import ClientRecord, KeyNumbers
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.identifiers import BootId, ClientId, Endpoint, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import IpsecMode
from tests.client_states import after_a_rekey, after_a_request, make_client_state
from tests.core.failover.shared import make_shared

OWNER = GatewayInstance(GatewayName("owner"), BootId(b"o" * 16))
ME = GatewayInstance(GatewayName("replica"), BootId(b"r" * 16))
OWN = IPv4Address("10.0.3.3")
SECOND = 10**9


class Peers:
    """The owner alone."""

    def __init__(self):
        self.is_there = True
        self.own_addresses = ()

    def ike_addresses(self, name):
        assert name == ME.gateway
        return self.own_addresses

    def is_live(self, name):
        return self.is_there and name == OWNER.gateway


class Replica:
    def __init__(self):
        self.peers = Peers()
        shared = make_shared(ME, peers=self.peers, own=(OWN,))
        self.outbox, self.store = shared.outbox, shared.store
        self.random = Random(5)
        self.now_ns = SECOND
        self.fitness = Eligibility(shared)

    def keep(self, number=1, state=None, *, sequence=1, epoch=1):
        state = state or make_client_state(self.random)
        client = ClientId(number.to_bytes(16, "big"))
        keys = tuple(
            KeyNumbers(outbound_spi=child.outbound_spi, creator=OWNER, ceiling=9) for child in state.children
        )
        record = ClientRecord(
            client=client,
            owner=OWNER.gateway,
            epoch=Epoch(epoch, OWNER.boot),
            sequence=sequence,
            state=state,
            keys=keys,
            replicas=(),
        )
        assert self.store.put(RecordCopy(record=record)) is None
        self.fitness.copies_stored([client])
        return state

    def run(self):
        """What the driver is asked, and what the owner is told, by client number."""
        self.now_ns += SECOND
        self.fitness.finish(now_ns=self.now_ns)
        effects, self.outbox.effects = self.outbox.effects, []
        messages, self.outbox.messages = self.outbox.messages, []
        assert all(isinstance(effect, CheckClients) for effect in effects)
        asked = {client: state for effect in effects for client, state in effect.clients}
        for _, message in messages:
            self.fitness.hear_acknowledgement(OWNER, message.number, now_ns=self.now_ns)
        told = {each.client[-1]: each.reason for _, message in messages for each in message.verdicts}
        return asked, told

    def answer(self, asked, reason=""):
        self.fitness.checked(ClientsChecked(reasons=tuple((client, reason) for client in asked)))
        return self.run()[1]


MISSING = IneligibleReason.NO_CONNECTION.because("charon has no connection named 'net'")


def test_the_driver_is_asked_as_if_the_client_were_ours_and_a_refusal_is_told():
    replica = Replica()
    replica.keep()
    asked, told = replica.run()
    ((client, state),) = asked.items()
    assert state.ike_sa.local == Endpoint(OWN, 4500)
    assert told == {}
    assert replica.answer(asked, MISSING) == {1: MISSING}
    assert replica.store.peek(client).obstacle == MISSING


def test_who_can_be_taken_is_not_told_of():
    replica = Replica()
    replica.keep()
    asked, _ = replica.run()
    assert replica.answer(asked) == {}


def test_new_keys_and_message_ids_are_no_reason_to_look_again():
    replica = Replica()
    state = replica.keep()
    asked, _ = replica.run()
    replica.answer(asked, MISSING)
    for sequence, changed in enumerate((after_a_request(state), after_a_rekey(state)), start=2):
        replica.keep(state=changed, sequence=sequence)
        # Told all the same: it may be another boot of the owner.
        assert replica.run() == ({}, {1: MISSING})
    renamed = msgspec.structs.replace(state.children[0], name="lan")
    replica.keep(state=msgspec.structs.replace(state, children=(renamed,)), sequence=4)
    assert len(replica.run()[0]) == 1


def test_a_client_that_moves_to_another_gateway_is_no_reason_to_look_again():
    replica = Replica()
    state = replica.keep()
    replica.answer(replica.run()[0])
    ike_sa = state.ike_sa
    taken = with_endpoints(state, local=Endpoint(IPv4Address("10.0.9.9"), 4500), remote=ike_sa.remote)
    replica.keep(state=taken, epoch=2)
    assert replica.run() == ({}, {})


def test_new_means_are_a_reason_to_look_again_and_the_owner_hears_of_it():
    replica = Replica()
    replica.keep()
    asked, _ = replica.run()
    replica.answer(asked, MISSING)
    replica.fitness.capabilities_changed()
    assert replica.run() == ({}, {}), "an IKE daemon that has just started loads its connections first"
    replica.now_ns = replica.fitness.next_deadline_ns()
    replica.fitness.finish(now_ns=replica.now_ns)
    ((_, message),) = replica.outbox.messages
    assert message.has_new_capabilities
    assert message.verdicts == ()
    replica.fitness.hear_acknowledgement(OWNER, message.number, now_ns=replica.now_ns)
    replica.outbox.messages.clear()
    assert replica.answer(asked) == {1: ""}


def test_the_driver_is_asked_for_some_at_a_time_and_whom_it_leaves_out_is_not_judged():
    replica = Replica()
    for number in range(200):
        replica.keep(number)
    seen = 0
    while replica.fitness.next_deadline_ns() is not None:
        asked, _ = replica.run()
        assert 0 < len(asked) <= 64
        assert replica.run()[0] == {}, "one question at a time"
        seen += len(asked)
        replica.fitness.checked(ClientsChecked(reasons=()))
    assert seen == 200


@pytest.mark.parametrize(
    ("change", "word"),
    [
        ("mode", IneligibleReason.TRANSPORT_MODE),
        ("family", IneligibleReason.NO_ADDRESS),
    ],
)
def test_what_the_core_knows_itself_is_not_asked(change, word):
    replica = Replica()
    state = make_client_state(replica.random)
    if change == "mode":
        child = msgspec.structs.replace(state.children[0], mode=IpsecMode.TRANSPORT)
        state = msgspec.structs.replace(state, children=(child,))
    else:
        remote = Endpoint(IPv6Address("2001:db8::7"), 4500)
        state = msgspec.structs.replace(
            state, ike_sas=(msgspec.structs.replace(state.ike_sa, remote=remote),)
        )
    replica.keep(state=state)
    asked, told = replica.run()
    assert asked == {}
    assert IneligibleReason.of(told[1]) is word


def test_addresses_are_those_that_the_mesh_is_told_now():
    replica = Replica()
    state = make_client_state(replica.random)
    remote = Endpoint(IPv6Address("2001:db8::7"), 4500)
    ike_sa = msgspec.structs.replace(state.ike_sa, remote=remote)
    replica.peers.own_addresses = (OWN, IPv6Address("2001:db8::3"))
    replica.keep(state=msgspec.structs.replace(state, ike_sas=(ike_sa,)))
    ((_, asked),) = replica.run()[0].items()
    assert asked.ike_sa.local == Endpoint(IPv6Address("2001:db8::3"), 4500)


def test_transport_mode_is_no_obstacle_where_the_address_is():
    replica = Replica()
    state = make_client_state(replica.random)
    child = msgspec.structs.replace(state.children[0], mode=IpsecMode.TRANSPORT)
    ike_sa = msgspec.structs.replace(state.ike_sa, local=Endpoint(OWN, 4500))
    replica.keep(state=msgspec.structs.replace(state, ike_sas=(ike_sa,), children=(child,)))
    asked, told = replica.run()
    assert len(asked) == 1
    assert told == {}


def test_what_was_tried_in_vain_is_told_unless_it_will_pass():
    replica = Replica()
    replica.keep()
    (client,) = asked = replica.run()[0]
    replica.answer(asked)
    replica.fitness.failed(client, IneligibleReason.IN_USE.because("another connection has 10.99.0.1"))
    assert replica.run()[1] == {}
    replica.fitness.failed(client, MISSING)
    assert replica.run()[1] == {1: MISSING}


def test_an_owner_that_was_away_is_told_when_it_is_back():
    replica = Replica()
    replica.keep()
    asked, _ = replica.run()
    replica.peers.is_there = False
    assert replica.answer(asked, MISSING) == {}
    assert replica.fitness.next_deadline_ns() is None
    replica.peers.is_there = True
    assert replica.run()[1] == {1: MISSING}


def test_clients_of_a_dead_gateway_that_can_be_taken_now_are_named_once():
    replica = Replica()
    replica.keep()
    (client,) = asked = replica.run()[0]
    replica.answer(asked, MISSING)
    replica.peers.is_there = False
    replica.fitness.capabilities_changed()
    assert replica.run() == ({}, {})
    replica.now_ns = replica.fitness.next_deadline_ns()
    replica.answer(replica.run()[0])
    assert replica.fitness.take_able() == (client,)
    assert replica.fitness.take_able() == ()
