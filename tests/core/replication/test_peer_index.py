"""One peer with several connections: they are found, and their copies lie at the same gateways."""

from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest

from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.core.model.shards import SHARD_COUNT, shard_of
from gossipsa.core.replication.lane_ledger import LaneLedger
from gossipsa.core.replication.peer_index import may_be_one
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import BootId, ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import ClientState, Identity
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.client_states import make_client_state
from tests.core.unobserved import UNOBSERVED

OWNER = GatewayInstance(GatewayName("a"), BootId(b"a" * 16))
HOLDERS = tuple(
    GatewayInstance(GatewayName(f"g{number}"), BootId(bytes([number]) * 16)) for number in range(8)
)
ALIVE = frozenset({OWNER, *HOLDERS})


def make_state(
    number: int, *, identity: str = "site", network: str = "10.50.1", address: str | None = None
) -> ClientState:
    """A connection of a peer with a network, or a virtual address, behind it."""
    state = make_client_state(Random(number))
    first, last = (address, address) if address else (f"{network}.0", f"{network}.255")
    selector = TrafficSelector(
        protocol=0, from_port=0, to_port=65535, start=IPv4Address(first), end=IPv4Address(last)
    )
    ike_sa = msgspec.structs.replace(
        state.ike_sa, remote_identity=Identity(11, identity.encode()), virtual_addresses=()
    )
    child = msgspec.structs.replace(state.children[0], remote_selectors=(selector,))
    return ClientState(ike_sas=(ike_sa,), children=(child,))


def with_address(state: ClientState, address: str) -> ClientState:
    """As charon tells it in its next word."""
    ike_sa = msgspec.structs.replace(state.ike_sa, virtual_addresses=(IPv4Address(address),))
    return msgspec.structs.replace(state, ike_sas=(ike_sa,))


def client(number: int) -> ClientId:
    return ClientId(bytes([number]) * 16)


@pytest.fixture
def replicator() -> Replicator:
    """Every shard has replicas of its own."""
    replicator = Replicator(me=OWNER, settings=ReplicationSettings(), ledger=LaneLedger(UNOBSERVED))
    shards = tuple((HOLDERS[n % 8], HOLDERS[(n // 8 + n + 1) % 8]) for n in range(SHARD_COUNT))
    replicator.place(shards, alive=ALIVE)
    return replicator


def test_copies_of_all_connections_of_a_peer_lie_at_the_same_gateways(replicator: Replicator) -> None:
    for number in range(1, 9):
        replicator.create(client(number), make_state(number))
        replicator.create(client(100 + number), make_state(100 + number, identity="other"))
    placed = {replicator.get(client(number)).record.replicas for number in range(1, 9)}
    others = {replicator.get(client(100 + number)).record.replicas for number in range(1, 9)}
    assert len({shard_of(client(number), owner=OWNER.gateway) for number in range(1, 9)}) > 1
    assert len(placed) == len(others) == 1


def test_copies_follow_when_the_shard_of_the_first_connection_moves(replicator: Replicator) -> None:
    for number in range(1, 5):
        replicator.create(client(number), make_state(number))
    replicator.place(((HOLDERS[6], HOLDERS[7]),) * SHARD_COUNT, alive=ALIVE)
    assert {replicator.get(client(number)).record.replicas[:2] for number in range(1, 5)} == {HOLDERS[6:]}


def test_connection_whose_networks_are_told_later_joins_the_others(replicator: Replicator) -> None:
    replicator.create(client(1), make_state(1))
    late = next(
        number
        for number in range(2, 99)
        if replicator.replicas_of(client(number)) != replicator.replicas_of(client(1))
    )
    bare = msgspec.structs.replace(make_state(late), children=())
    replicator.create(client(late), bare)
    assert replicator.replicas_of(client(late)) != replicator.replicas_of(client(1))
    replicator.change(client(late), make_state(late))
    assert replicator.replicas_of(client(late)) == replicator.replicas_of(client(1))


def test_peer_is_found_before_its_virtual_address_is_told(replicator: Replicator) -> None:
    store = RecordStore(LaneLedger(UNOBSERVED), UNOBSERVED)
    old = replicator.create(client(1), with_address(make_state(1, address="10.99.0.1"), "10.99.0.1")).record
    store.put(RecordCopy(record=old))
    new = replicator.create(client(2), make_state(2, address="10.99.0.1")).record
    assert [record.client for record in store.predecessors(new)] == [client(1)]
    assert set(replicator.index.of_peer(new.state)) == {client(1), client(2)}


def test_peer_without_virtual_address_is_found_by_what_is_behind_it() -> None:
    store = RecordStore(LaneLedger(UNOBSERVED), UNOBSERVED)
    replicator = Replicator(me=OWNER, settings=ReplicationSettings(), ledger=LaneLedger(UNOBSERVED))
    store.put(RecordCopy(record=replicator.create(client(1), make_state(1)).record))
    assert len(store.predecessors(replicator.create(client(2), make_state(2)).record)) == 1
    other = replicator.create(client(3), make_state(3, network="10.50.2")).record
    assert store.predecessors(other) == ()


def test_who_came_is_told_once_and_again_when_more_lies_behind_it(replicator: Replicator) -> None:
    state = make_state(1, address="10.99.0.1")
    replicator.create(client(1), state)
    assert replicator.index.take_came() == (client(1),)
    replicator.change(client(1), state.with_message_ids(initiator=1, responder=2))
    assert replicator.index.take_came() == ()
    replicator.change(client(1), with_address(state, "10.99.0.9"))
    assert replicator.index.take_came() == (client(1),)
    replicator.disown(client(1))
    assert replicator.index.take_came() == ()


def test_connections_that_each_have_a_network_of_their_own_do_not_replace_each_other() -> None:
    shared, one, other = (make_state(1, network=f"10.50.{number}").children[0] for number in (1, 2, 3))
    first = msgspec.structs.replace(make_state(1), children=(shared, one))
    second = msgspec.structs.replace(make_state(2), children=(shared, other))
    assert not may_be_one(first, second)
    assert may_be_one(first, msgspec.structs.replace(second, children=(shared, one)))
    # Its other CHILD_SAs are still to come.
    assert may_be_one(first, msgspec.structs.replace(second, children=(shared,)))


def test_client_of_which_no_child_sa_is_known_yet_is_found_by_its_ike_sa(replicator: Replicator) -> None:
    """So an IKE daemon tells of one that it had before us."""
    state = make_state(1)
    replicator.create(client(1), msgspec.structs.replace(state, children=()))
    replicator.create(client(2), make_state(2, identity="other"))
    assert replicator.index.of_peer(state) == (client(1),)


@pytest.mark.parametrize("network", ["10.50.1", "10.50.2"])
def test_copy_with_another_child_sa_is_found_by_what_lies_behind_that(
    replicator: Replicator, network: str
) -> None:
    store = RecordStore(LaneLedger(UNOBSERVED), UNOBSERVED)
    first = make_state(1)
    store.put(RecordCopy(record=replicator.create(client(1), first).record))
    rekeyed = msgspec.structs.replace(first, children=make_state(2, network=network).children)
    store.put(RecordCopy(record=replicator.change(client(1), rekeyed).record))
    for number, behind in enumerate(("10.50.1", "10.50.2"), start=3):
        other = replicator.create(client(number), make_state(number, network=behind)).record
        assert len(store.predecessors(other)) == (behind == network)
