"""A presumed ownership loses to newer keys and to the end of the session, and to nothing else."""

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import RemoveClient, Report
from gossipsa.core.model.ends import EndKind, SessionEnd
from gossipsa.core.model.failover_messages import AnnounceOwnership, CorrectPresumption, Ownership
from gossipsa.identifiers import Endpoint, Epoch
from gossipsa.ipsec.lanes import SHARED_FIRST
from gossipsa.ipsec.security_association import SaCounters
from tests.core.failover.one_gateway import (
    ADDRESS,
    CLIENT,
    ELSEWHERE,
    ME,
    MS,
    NOW,
    OTHER,
    OWNER,
    REPLICA,
    SPARE,
    STATE,
    OneGateway,
    presumed,
    record_of,
    rekeyed,
    state_of,
)

THEIRS = presumed(REPLICA)


def correction(gateway, source=THEIRS.presumed):
    is_refused = gateway.stored_copies.stale_copies.refuse(REPLICA.gateway, CLIENT, THEIRS.epoch, source)
    message = gateway.sent(CorrectPresumption).get(REPLICA)
    assert is_refused == (message is not None)
    return message


def correct(gateway, newer, counter=3):
    message = CorrectPresumption(client=CLIENT, epoch=Epoch(counter, ME.boot), newer=newer)
    gateway.stored_copies.stale_copies.hear(REPLICA, message, now_ns=NOW)


def with_end(kind, last):
    gateway = OneGateway()
    gateway.ended.add(SessionEnd(CLIENT, kind, last and Ownership.of(last)))
    return gateway


@pytest.mark.parametrize(
    "kept",
    [
        rekeyed(),
        record_of(sequence=2, state=state_of(remote=ELSEWHERE)),
        record_of(sequence=2, state=state_of(remote=Endpoint(STATE.ike_sa.remote.address, 1))),
    ],
    ids=["rekeyed", "roamed", "new NAT port"],
)
def test_replica_answers_with_its_newer_copy(kept):
    gateway = OneGateway()
    gateway.keep(kept)
    assert correction(gateway) == CorrectPresumption(client=CLIENT, epoch=THEIRS.epoch, newer=kept)
    assert correction(gateway, source=None) is None


@pytest.mark.parametrize(
    "kept",
    [None, record_of(sequence=2), rekeyed(counter=1), rekeyed(counter=4)],
    ids=["none", "same keys", "older", "later owner"],
)
def test_other_copies_correct_nothing(kept):
    gateway = OneGateway()
    if kept:
        gateway.keep(kept)
    assert correction(gateway) is None


@pytest.mark.parametrize(
    ("kind", "last", "is_stale"),
    [
        (EndKind.CLOSED, record_of(), True),
        (EndKind.DOUBTFUL, record_of(), False),
        (EndKind.CLOSED, record_of(counter=1), False),
        (EndKind.CLOSED, record_of(counter=5, presumed=record_of(counter=1).as_source()), False),
    ],
)
def test_certain_end_of_the_copied_session_is_a_correction(kind, last, is_stale):
    gateway = with_end(kind, last)
    assert (correction(gateway) is not None) == is_stale
    gateway.own()
    assert correction(gateway) is None


def test_former_owner_of_an_ended_session_gets_the_last_announcement():
    last = record_of(ME, 3)
    gateway = with_end(EndKind.DOUBTFUL, last)
    assert gateway.stored_copies.stale_copies.refuse_ended(record_of())
    assert gateway.sent(AnnounceOwnership)[OWNER].ownerships == (Ownership.of(last),)
    gateway.own()
    assert not gateway.stored_copies.stale_copies.refuse_ended(record_of())


@pytest.mark.parametrize(
    ("kind", "record", "is_refused"),
    [
        (EndKind.CLOSED, record_of(), False),
        (EndKind.CLOSED, THEIRS, True),
        (EndKind.TERMINATED, record_of(), True),
        (EndKind.ORDERED, record_of(counter=9), True),
    ],
)
def test_only_a_confirmed_record_takes_back_a_closed_session(kind, record, is_refused):
    gateway = with_end(kind, None if kind is EndKind.ORDERED else record_of())
    for _ in range(2):
        assert gateway.stored_copies.stale_copies.refuse_ended(record) == is_refused
    assert (gateway.ended.get(CLIENT) is not None) == is_refused


def test_presumed_client_of_an_ended_session_is_removed():
    gateway = OneGateway()
    context = gateway.own(presumed())
    correct(gateway, None)
    assert not context.is_ours
    assert gateway.done(RemoveClient)


def test_newer_copy_is_installed_above_the_numbers_that_were_used_here():
    gateway, child = OneGateway(), STATE.children[0]
    counters = (
        SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=5, received=7),
    )
    ours = presumed().with_ceilings({child.outbound_spi: SHARED_FIRST + 99}).with_counters(counters)
    context = gateway.own(replace(ours, former_owners=(OWNER.gateway,), sequence=7), copies=(SPARE,))
    newer = record_of(sequence=2, state=state_of(remote=ELSEWHERE))
    sequence = context.record.sequence + 1
    expected = replace(context.record, state=newer.state, sequence=sequence, presumed=newer.as_source())
    correct(gateway, newer)
    assert gateway.store.get(CLIENT) == expected
    assert gateway.done(Report)[0].event == "client-ahead"
    assert (context.state, context.attempt.released, context.attempt.with_address) == (
        State.QUEUED,
        True,
        ADDRESS,
    )


@pytest.mark.parametrize(
    ("ours", "newer"),
    [
        (record_of(ME, 3), None),
        (presumed(counter=4), None),
        (presumed(), record_of(sequence=2)),
        (presumed(), rekeyed(client=OTHER)),
        (presumed(), rekeyed(keys=())),
    ],
    ids=["confirmed since", "other epoch", "same keys", "other client", "unsound"],
)
def test_outdated_or_wrong_correction_leaves_the_client_alone(ours, newer):
    gateway = OneGateway()
    context = gateway.own(ours)
    correct(gateway, newer)
    assert context.state is State.OURS


def test_correction_does_not_interrupt_an_activation():
    gateway = OneGateway()
    context = gateway.redirect()
    gateway.tick(600 * MS)
    correct(gateway, None, context.record.epoch.counter)
    assert context.is_ours


@pytest.mark.parametrize(
    ("newer", "counter", "stays"), [(None, 3, False), (None, 4, True), (rekeyed(), 3, True)]
)
def test_copy_of_a_released_client_is_dropped_only_for_its_own_end(newer, counter, stays):
    gateway = OneGateway()
    gateway.keep(presumed())
    for _ in range(2):
        correct(gateway, newer, counter)
    assert (CLIENT in gateway.store) == stays
