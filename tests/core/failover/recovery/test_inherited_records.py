"""A record from the restart store counts only if the IKE daemon has its IKE_SA, and lowers no ceiling."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.recovery.adoption import LOOKED_AT_AT_ONCE
from gossipsa.core.model.effects import AdoptClients, RememberRecords, RemoveClient
from gossipsa.core.model.inputs import ClientChanged, ClientDeleted, ClientsAdopted
from gossipsa.core.model.replication_messages import ReturnRecords
from gossipsa.identifiers import Epoch
from tests.client_states import after_a_rekey, after_a_request
from tests.core.failover.recovery.test_adoption import BEFORE, Anew
from tests.hostile.rig import SECOND
from tests.hostile.test_misbehaving_gateway import client_of, make_record

COPY = make_record(BEFORE, 0)
CLIENT, SPI = COPY.client, COPY.keys[0].outbound_spi
OWN = replace(COPY, sequence=5, state=after_a_request(COPY.state))


def done(gateway, kind):
    return [effect for step in gateway.steps for effect in step if isinstance(effect, kind)]


def stored(gateway, inherited=OWN):
    records = {inherited.client: inherited}
    for effect in done(gateway, RememberRecords):
        records = {client: each for client, each in records.items() if client not in effect.gone}
        records |= {each.client: each for each in effect.records}
    return records


def answer(gateway, *, is_present):
    present, absent = ((CLIENT,), ()) if is_present else ((), (CLIENT,))
    gateway.feed(ClientsAdopted(clients=present, absent=absent, counters=()))
    gateway.pass_time(SECOND)


def adopted(own, *returned):
    gateway = Anew([own])
    gateway.get_back(returned)
    answer(gateway, is_present=True)
    return gateway


def test_client_is_adopted_with_its_keys_but_without_lanes():
    gateway = adopted(OWN)
    record = stored(gateway)[CLIENT]
    assert (record.state, record.keys, record.epoch.counter) == (OWN.state, OWN.keys, 2)
    assert record.epoch.boot != BEFORE.boot
    grants = [grant for copy in gateway.core._replicator.get(CLIENT).copies.values() for grant in copy.grants]
    assert not any(grant.lanes for grant in grants)


def test_record_of_an_absent_client_is_only_deleted():
    gateway = Anew([OWN])
    assert gateway.get_back([]).inherited == (CLIENT,)
    assert stored(gateway) == {CLIENT: OWN}
    answer(gateway, is_present=False)
    assert (stored(gateway), done(gateway, RemoveClient)) == ({}, [])
    assert not gateway.core.client_statuses()
    assert "client-released" not in gateway.reports


def test_reported_deletion_ends_the_session_of_an_inherited_record():
    gateway = Anew([OWN])
    gateway.get_back([])
    gateway.feed(ClientDeleted(CLIENT))
    answer(gateway, is_present=False)
    assert (gateway.reports["client-gone"], stored(gateway)) == (1, {})


@pytest.mark.parametrize("is_late", [False, True])
def test_returned_record_gets_its_turn_if_the_inherited_one_matches_nothing(is_late):
    gateway = Anew([OWN])
    gateway.get_back([] if is_late else [COPY])
    if is_late:
        gateway.say(next(iter(gateway.others.values())), ReturnRecords(records=(COPY,), last=True))
    answer(gateway, is_present=False)
    assert done(gateway, AdoptClients)[-1] == AdoptClients(clients=((CLIENT, COPY.state),))
    answer(gateway, is_present=False)
    assert (gateway.reports["client-released"], stored(gateway)) == (1, {})


@pytest.mark.parametrize("sequence", [1, 5, 9])
@pytest.mark.parametrize(("own", "theirs"), [(50, 70), (70, 50)])
def test_newer_record_is_adopted_with_the_higher_ceiling(sequence, own, theirs):
    copy = replace(COPY, sequence=sequence).with_ceilings({SPI: theirs})
    record = stored(adopted(OWN.with_ceilings({SPI: own}), copy))[CLIENT]
    assert (record.ceiling_of(SPI), record.state) == (70, OWN.state if sequence < 5 else COPY.state)


def test_late_copy_raises_the_ceiling_too():
    gateway = Anew([OWN])
    gateway.get_back([])
    late = ReturnRecords(records=(COPY.with_ceilings({SPI: 70}),), last=True)
    gateway.say(next(iter(gateway.others.values())), late)
    answer(gateway, is_present=True)
    assert stored(gateway)[CLIENT].ceiling_of(SPI) == 70


def test_client_that_another_gateway_owns_keeps_its_keys_but_gets_the_lowest_epoch():
    own = replace(OWN, epoch=Epoch(4, BEFORE.boot))
    record = stored(adopted(own, replace(COPY, epoch=Epoch(0, BEFORE.boot))))[CLIENT]
    assert (record.epoch.counter, record.state) == (1, OWN.state)


def test_ike_sa_is_not_looked_for_under_two_client_ids():
    question = Anew([OWN]).get_back([replace(COPY, client=client_of(1))])
    assert [client for client, _ in question.clients] == [client_of(1)]


def test_many_records_make_one_question():
    records = [make_record(BEFORE, number) for number in range(2 * LOOKED_AT_AT_ONCE + 1)]
    assert len(Anew(records).get_back(records[:3]).clients) == len(records)


def test_store_follows_message_ids_rekeys_and_the_end():
    gateway, state = adopted(OWN), OWN.state
    for change in (after_a_request, after_a_rekey):
        state = change(state)
        gateway.feed(ClientChanged(client=CLIENT, state=state))
        assert stored(gateway)[CLIENT].state == state
    gateway.steps.clear()
    gateway.pass_time(5 * SECOND)
    assert not done(gateway, RememberRecords)
    gateway.feed(ClientDeleted(CLIENT))
    assert stored(gateway) == {}
