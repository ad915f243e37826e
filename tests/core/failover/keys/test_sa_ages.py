"""The ages of SAs pass between gateways whose clocks have nothing in common."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossipsa.core.failover.keys.sa_ages import SaAges
from gossipsa.core.model.dates import (
    CLOCKS_MAX,
    MS,
    ClockReading,
    Clocks,
    SaDate,
    SaDates,
    TellClocks,
    spi_of,
)
from gossipsa.core.model.failover_messages import CorrectPresumption, EntrustRecord
from gossipsa.core.model.replication_messages import PutRecords, RecordCopy, ReturnRecords
from gossipsa.identifiers import GatewayInstance
from gossipsa.ipsec.security_association import Uncarried
from gossipsa.wire.codec import Decoder, encode
from tests.client_states import after_a_rekey, make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

CLIENT, STATE = bytes(16), make_client_state(Random(1))
IKE, CHILD = spi_of(STATE.ike_sa), STATE.children[0].outbound_spi
CARRIERS = [
    lambda record: PutRecords(copies=(RecordCopy(record=record),)),
    lambda record: ReturnRecords(records=(record,), last=True),
    lambda record: EntrustRecord(record, False, 1),
    lambda record: CorrectPresumption(client=CLIENT, epoch=record.epoch, newer=record),
]


def gateway(name):
    shared = make_shared(GatewayInstance(name, name.encode() * 16), peers=AllLive())
    return shared, SaAges(shared)


def connected(state=STATE, *, now_ns=5 * MS):
    shared, ages = gateway("a")
    context = shared.contexts.create(CLIENT, state)
    ages.changed(context, None, now_ns)
    return shared, ages, context


def times(ages, context):
    return {spi: each.at_ms for spi, each in ages.of(context).items()}


@given(st.lists(st.tuples(st.integers(0, 10**12), st.sampled_from(CARRIERS)), min_size=1, max_size=4))
def test_age_survives_any_chain_of_gateways(hops):
    (shared, ages, context), now_ms = connected(), 1_005
    for number, (clock_ms, carrier) in enumerate(hops):
        shared.outbox.send("next", carrier(context.record))
        ages.finish(now_ns=now_ms * MS)
        (_, told), _ = shared.outbox.messages
        shared, ages = gateway("bcde"[number])
        ages.clocks.hear(told, now_ns=clock_ms * MS)
        now_ms = clock_ms + 1_000
    assert {now_ms - each.at_ms for each in ages.clocks.local(context.record.dates).values()} == {
        1_000 * (len(hops) + 1)
    }


def test_only_new_sas_get_a_new_date():
    shared, ages, context = connected()
    ages.imported(context)
    before = context.record
    shared.replicator.change(CLIENT, rekeyed := after_a_rekey(STATE))
    ages.changed(context, before, 9 * MS)
    new = rekeyed.children[-1].outbound_spi
    assert (ages.of(context)[IKE], ages.of(context)[new]) == (SaDate(IKE, 5, True), SaDate(new, 9, False))


def test_report_from_a_backlog_dates_nothing():
    _, ages, context = connected(now_ns=None)
    assert not ages.of(context)


@pytest.mark.parametrize(
    "state",
    [
        replace(STATE, children=()).with_message_ids(initiator=3, responder=2),
        replace(STATE, children=(), uncarried=(Uncarried(inbound_spi=1, what="unknown-keys: missed"),)),
    ],
)
def test_ike_sa_that_was_found_has_no_date(state):
    _, ages, context = connected(state)
    assert not ages.of(context)
    ages.was_member = True
    ages.changed(context, None, None)
    assert ages.of(context) == {IKE: SaDate(IKE, None, is_imported=True)}


@pytest.mark.parametrize(("former_owners", "expected"), [((), {}), (("b",), {IKE: None, CHILD: None})])
def test_record_of_an_older_release_is_timed_only_if_its_client_has_moved(former_owners, expected):
    _, ages, context = connected()
    context.owned.record = replace(context.record, dates=None, former_owners=former_owners)
    ages.adopted(context)
    assert times(ages, context) == expected


def test_dates_on_a_forgotten_clock_are_unknown():
    clocks, dates = Clocks(bytes(16)), SaDates((1).to_bytes(16), (SaDate(7, 100, True),))
    for number in range(1, CLOCKS_MAX + 2):
        assert clocks.local(dates)[7].at_ms == (None if number == 1 else 100)
        clocks.hear(TellClocks((ClockReading(number.to_bytes(16), 0),)), now_ns=0)
    assert clocks.local(dates) == {7: SaDate(7, None, True)}


@given(*[st.integers(-(1 << 50), 1 << 50)] * 2)
def test_absurd_clock_leaves_this_gateways_messages_valid(now_ms, at_ms):
    clocks, other = Clocks(bytes(16)), b"b" * 16
    clocks.hear(TellClocks((ClockReading(other, now_ms),)), now_ns=0)
    dates = SaDates(clocks.own, tuple(clocks.local(SaDates(other, (SaDate(7, at_ms),))).values()))
    told = TellClocks(tuple(filter(None, [clocks.reading(other, now_ns=10**15)])))
    for value in (dates, told):
        assert Decoder(type(value)).decode(encode(value)) == value
