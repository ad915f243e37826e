from ipaddress import IPv4Address
from random import Random

from msgspec.structs import replace

from gossipsa.backends.steering.rules import SHARED
from gossipsa.daemon.features.steering.spi_lists import LINGER_S, SpiLists
from gossipsa.identifiers import Endpoint
from tests.core.failover.one_gateway import record_of
from tests.core.replication.test_peer_index import make_client_state

FIRST, SECOND = ADDRESSES = IPv4Address("192.0.2.101"), IPv4Address("192.0.2.102")
SPI = 0xC000_0001
KEY = SPI.to_bytes(4)


def record(number, address, spi=SPI):
    state = make_client_state(Random(number))
    ike_sas = (replace(state.ike_sa, local=Endpoint(address, 4500)),)
    children = (replace(state.children[0], inbound_spi=spi),) if spi else ()
    return record_of(state=replace(state, ike_sas=ike_sas, children=children))


def test_a_move_changes_nothing_and_an_spi_outlasts_its_record():
    lists = SpiLists(ADDRESSES)
    lists.note(1, record(1, FIRST))
    sets = lists.take_changes(0)
    assert sorted(sets.values()) == [f"esp-{FIRST}", f"ike-{FIRST}"]
    lists.note(1, record(1, FIRST))
    lists.note(2, record(2, IPv4Address("192.0.2.10")))
    assert lists.take_changes(1) == {}
    lists.note(1, None)
    assert lists.take_changes(2) == lists.take_changes(1 + LINGER_S) == {}
    assert lists.take_changes(2 + LINGER_S) == dict.fromkeys(sets, "")


def test_an_spi_at_two_addresses_is_shared_until_one_client_has_left():
    lists = SpiLists(ADDRESSES)
    for client, address in enumerate((FIRST, FIRST, SECOND)):
        lists.note(client, record(client, address))
    assert lists.take_changes(0)[KEY] == SHARED
    lists.note(0, None)
    assert KEY not in lists.take_changes(1)
    lists.note(1, None)
    assert lists.take_changes(2)[KEY] == f"esp-{SECOND}"


def test_keys_of_an_earlier_instance_stay_only_if_their_records_return():
    lists = SpiLists(ADDRESSES)
    lists.start_again([KEY, b"gone"])
    assert lists.take_changes(0) == {}
    lists.note(1, record(1, FIRST))
    lists.take_changes(1)
    assert lists.take_changes(LINGER_S) == {KEY: f"esp-{FIRST}", b"gone": ""}


def test_digests_agree_only_if_both_gateways_know_all_spis():
    owner, other = SpiLists(ADDRESSES), SpiLists(ADDRESSES)
    other.note(1, record(1, FIRST))
    owner.note(1, record(1, FIRST, SPI + 1))
    assert [owner.digest(each) == other.digest(each) for each in ADDRESSES] == [False, True]
    other.note(1, record(1, FIRST, SPI + 1))
    assert owner.digest(FIRST) == other.digest(FIRST) is not None
    other.note(3, record(3, FIRST))
    assert owner.digest(FIRST) in other.take_digests()
    assert owner.digest(FIRST) not in other.take_digests()
    owner.note(2, record(2, FIRST, None))
    assert owner.digest(FIRST) is None
