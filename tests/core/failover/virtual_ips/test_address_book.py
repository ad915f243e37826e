"""The home of clients that moved knows their addresses, and sees when its pool leases one again."""

from ipaddress import IPv4Address
from random import Random

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.failover.virtual_ips.address_book import ADDRESSES_A_MESSAGE_MAX, AddressBook
from gossipsa.core.model.effects import Report
from gossipsa.core.model.failover_messages import HeldAddress, HoldAddresses
from gossipsa.core.model.inputs import ClientChanged
from gossipsa.core.model.members import Members
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.model.settings import TakeoverSettings
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import Identity
from gossipsa.wire.codec import Decoder, encode
from tests.bench.state.planning import OWNER, mesh_with_clients
from tests.bench.state.planning import TAKER as TAKER_OF_ALL
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

HOME, TAKER = (GatewayInstance(GatewayName(name), BootId(name.encode() * 16)) for name in "ht")
HOLD_NS = TakeoverSettings().hold_ns


class AllDead(AllLive):
    def is_live(self, name: GatewayName) -> bool:
        return False


class Side:
    """The address book of one gateway."""

    def __init__(self, me: GatewayInstance, *, peers: Members | None = None) -> None:
        shared = make_shared(me, peers=peers or AllLive())
        self.me = me
        self.outbox, self.store, self.replicator = shared.outbox, shared.store, shared.replicator
        self.book = AddressBook(shared)

    def told(self, *, now_ns: int = 0) -> list[HoldAddresses]:
        self.book.tell(now_ns=now_ns)
        messages, self.outbox.messages = self.outbox.messages, []
        assert {to for to, _ in messages} <= {HOME.gateway}
        return [message for _, message in messages if isinstance(message, HoldAddresses)]

    def clashes(self) -> list[tuple[str | None, str]]:
        return [
            (effect.gateway, effect.detail)
            for effect in self.outbox.effects
            if isinstance(effect, Report) and effect.event == "address-clash"
        ]


def record(number: int, *, owner: GatewayInstance, address: int, peer: bytes) -> ClientRecord:
    state = make_client_state(Random(number))
    ike_sa = msgspec.structs.replace(
        state.ike_sa,
        virtual_addresses=(IPv4Address("10.9.0.0") + address,),
        remote_identity=Identity(2, peer),
        remote_eap_identity=None,
    )
    return ClientRecord(
        client=ClientId(number.to_bytes(16, "big")),
        owner=owner.gateway,
        epoch=Epoch(1, owner.boot),
        sequence=1,
        state=msgspec.structs.replace(state, ike_sas=(ike_sa,)),
        keys=(),
        replicas=(),
        home=HOME.gateway,
    )


def test_address_of_a_moved_client_that_is_leased_again_is_reported() -> None:
    home, standby = Side(HOME), Side(TAKER)
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    for message in standby.told():
        home.book.hear(TAKER.gateway, Decoder[HoldAddresses](HoldAddresses).decode(encode(message)))

    home.book.check(record(2, owner=HOME, address=7, peer=b"dave"))
    assert home.clashes() == [(TAKER.gateway, "10.9.0.7")]


def test_clash_is_listed_until_one_of_the_clients_is_gone() -> None:
    home, standby = Side(HOME), Side(TAKER)
    home.replicator.own(record(2, owner=HOME, address=7, peer=b"dave"))
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    home.book.hear(TAKER.gateway, *standby.told())
    assert home.book.clashes() == ("10.9.0.7",)
    home.book.hear(TAKER.gateway, HoldAddresses(held=(), first=True))
    assert home.book.clashes() == ()


def test_address_of_an_awaited_client_is_reserved_but_no_clash() -> None:
    home, address = Side(HOME), IPv4Address("10.9.0.7")
    newcomer = record(2, owner=HOME, address=7, peer=b"dave")
    home.replicator.own(newcomer)
    home.book.hear(TAKER.gateway, HoldAddresses(held=(HeldAddress(address, b""),), first=True))
    home.book.check(newcomer)
    assert (home.book.held, home.clashes()) == ({address}, [])


def test_the_client_itself_may_have_its_address_again() -> None:
    home, standby = Side(HOME), Side(TAKER)
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    for message in standby.told():
        home.book.hear(TAKER.gateway, message)

    home.book.check(record(2, owner=HOME, address=7, peer=b"carol"))
    home.book.check(record(3, owner=HOME, address=8, peer=b"dave"))
    assert home.clashes() == []


def test_lease_from_before_the_list_came_is_reported_once() -> None:
    """A gateway that starts leases addresses at once, and hears a moment later who has them."""
    home, standby = Side(HOME), Side(TAKER)
    home.replicator.own(record(2, owner=HOME, address=7, peer=b"dave"))
    home.replicator.own(record(3, owner=HOME, address=8, peer=b"erin"))
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    standby.replicator.own(record(4, owner=TAKER, address=8, peer=b"erin"))
    (message,) = standby.told()
    for _ in range(2):
        home.book.hear(TAKER.gateway, message)
        home.told()
    assert home.clashes() == [(TAKER.gateway, "10.9.0.7")]


def test_address_that_a_client_gets_after_it_connected_is_looked_at() -> None:
    """Found in the lab: charon tells of a client first, and then of its virtual address."""
    cores = mesh_with_clients(1, cost_ns=50_000)
    (status,) = cores.cores[OWNER].status(now_ns=cores.now_ns).clients
    leased = record(2, owner=HOME, address=0, peer=b"dave").state
    ike_sa = msgspec.structs.replace(
        leased.ike_sa, virtual_addresses=tuple(map(IPv4Address, status.virtual_addresses))
    )
    unleased = msgspec.structs.replace(ike_sa, virtual_addresses=())
    client = ClientId(bytes(16))
    reported = [
        effect.detail
        for each in (unleased, ike_sa)
        for effect in cores.give(
            TAKER_OF_ALL,
            ClientChanged(client=client, state=msgspec.structs.replace(leased, ike_sas=(each,))),
        ).effects
        if isinstance(effect, Report) and effect.event == "address-clash"
    ]
    assert reported == list(status.virtual_addresses)


def test_copies_tell_of_addresses_as_well() -> None:
    home = Side(HOME)
    home.store.put(RecordCopy(record=record(1, owner=TAKER, address=7, peer=b"carol")))
    home.book.check(record(2, owner=HOME, address=7, peer=b"dave"))
    assert home.clashes() == [(TAKER.gateway, "10.9.0.7")]


@pytest.mark.parametrize("why", ["the sender is dead", "its copy has ended"])
def test_outdated_list_reserves_an_address_but_is_no_clash(why: str) -> None:
    home, standby = Side(HOME, peers=AllDead() if "dead" in why else None), Side(TAKER)
    moved, newcomer = (
        record(1, owner=TAKER, address=7, peer=b"carol"),
        record(2, owner=HOME, address=7, peer=b"dave"),
    )
    standby.replicator.own(moved)
    if "copy" in why:
        home.store.put(RecordCopy(record=moved))
    home.book.hear(TAKER.gateway, *standby.told())
    home.store.drop(moved.client, moved.epoch)
    home.replicator.own(newcomer)
    home.book.check(newcomer)
    assert (home.book.held, home.clashes(), home.book.clashes()) == ({IPv4Address("10.9.0.7")}, [], ())


def test_two_users_of_one_gateway_clash_until_one_leaves() -> None:
    home = Side(HOME)
    first, second = (record(n, owner=HOME, address=7, peer=b"%d" % n) for n in (1, 2))
    for each in (first, second):
        home.replicator.own(each)
        home.book.check(each)
    assert (home.clashes(), home.book.clashes()) == ([(HOME.gateway, "10.9.0.7")], ("10.9.0.7",))
    home.replicator.disown(first.client)
    assert home.book.clashes() == ()


def test_copy_that_arrives_after_a_partition_shows_a_clash() -> None:
    home = Side(HOME)
    home.replicator.own(record(2, owner=HOME, address=7, peer=b"dave"))
    home.store.put(RecordCopy(record=record(1, owner=TAKER, address=7, peer=b"carol")))
    home.told()
    assert home.book.clashes() == ("10.9.0.7",)


def test_user_who_returns_with_another_ike_identity_is_no_clash() -> None:
    """Windows uses its local address as its IKE identity, and charon leases to the EAP identity."""
    home = Side(HOME)
    for number in (1, 2):
        session = record(number, owner=HOME, address=7, peer=b"%d" % number)
        ike_sa = msgspec.structs.replace(session.state.ike_sa, remote_eap_identity=Identity(2, b"carol"))
        session = msgspec.structs.replace(
            session, state=msgspec.structs.replace(session.state, ike_sas=(ike_sa,))
        )
        home.replicator.own(session)
        home.book.check(session)
    assert home.clashes() == []


def test_own_clients_and_those_that_ended_are_nobodys_business() -> None:
    home, standby = Side(HOME), Side(TAKER)
    home.replicator.own(record(1, owner=HOME, address=7, peer=b"carol"))
    assert home.told() == []
    moved = record(2, owner=TAKER, address=8, peer=b"dave")
    standby.replicator.own(moved)
    (message,) = standby.told()
    home.book.hear(TAKER.gateway, message)
    standby.replicator.disown(moved.client)
    (message,) = standby.told()
    assert message == HoldAddresses(held=(), first=True)
    home.book.hear(TAKER.gateway, message)
    home.book.check(record(3, owner=HOME, address=8, peer=b"erin"))
    assert home.clashes() == []


def test_new_boot_of_a_holder_holds_what_it_tells() -> None:
    home, standby = Side(HOME), Side(TAKER)
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    (message,) = standby.told()
    home.book.hear(TAKER.gateway, message)
    assert home.book.held == {IPv4Address("10.9.0.7")}
    home.book.gateway_restarted(TAKER.gateway)
    assert home.book.held == frozenset()


def test_dead_holder_counts_as_long_as_its_clients_may_be_taken_over() -> None:
    home, standby = Side(HOME, peers=AllDead()), Side(TAKER)
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    (message,) = standby.told()
    home.book.hear(TAKER.gateway, message)
    for now_ns in (1, HOLD_NS):
        home.book.tell(now_ns=now_ns)
        assert home.book.held == {IPv4Address("10.9.0.7")}
    home.book.tell(now_ns=HOLD_NS + 1)
    assert home.book.held == frozenset()


def test_nothing_is_told_twice_unless_the_home_came_back() -> None:
    standby = Side(TAKER)
    standby.replicator.own(record(1, owner=TAKER, address=7, peer=b"carol"))
    first = standby.told()
    assert standby.told() == []
    standby.book.gateway_alive(HOME.gateway)
    assert standby.told() == first != []


@given(st.integers(1, 3 * ADDRESSES_A_MESSAGE_MAX))
def test_long_lists_arrive_whole(count: int) -> None:
    home, standby = Side(HOME), Side(TAKER)
    template = record(1, owner=TAKER, address=0, peer=b"carol")
    ike_sa = msgspec.structs.replace(
        template.state.ike_sa,
        virtual_addresses=tuple(IPv4Address("10.9.0.0") + number for number in range(count)),
    )
    state = msgspec.structs.replace(template.state, ike_sas=(ike_sa,))
    standby.replicator.own(msgspec.structs.replace(template, state=state))
    messages = standby.told()
    assert [message.first for message in messages] == [True] + [False] * (len(messages) - 1)
    for message in messages:
        assert len(message.held) <= ADDRESSES_A_MESSAGE_MAX
        home.book.hear(TAKER.gateway, message)
    home.book.check(record(2, owner=HOME, address=count - 1, peer=b"dave"))
    assert len(home.clashes()) == 1


def test_long_list_is_not_told_whole_for_each_change_and_is_right_in_the_end() -> None:
    home, standby = Side(HOME), Side(TAKER)
    many = 2 * ADDRESSES_A_MESSAGE_MAX
    records = [record(each, owner=TAKER, address=each, peer=b"%d" % each) for each in range(many + 1)]

    def told(*, after_s: int) -> int:
        messages = standby.told(now_ns=after_s * 1_000_000_000)
        for message in messages:
            home.book.hear(TAKER.gateway, message)
        return sum(len(message.held) for message in messages)

    for each in records[:many]:
        standby.replicator.own(each)
    assert told(after_s=0) == many
    standby.replicator.own(records[many])
    standby.replicator.disown(records[0].client)
    assert told(after_s=1) == 1
    assert home.book.held >= set(records[many].virtual_addresses)
    assert told(after_s=2) == 0
    assert told(after_s=60) == many
    assert home.book.held == {each.virtual_addresses[0] for each in records[1:]}
    assert told(after_s=120) == 0
