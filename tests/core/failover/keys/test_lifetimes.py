"""An imported SA gets the requests that the IKE daemon's own timers would have made."""

from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.sa_ages import SaAges
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.model.dates import spi_of
from gossipsa.core.model.effects import (
    ActivateClient,
    DiscardKey,
    ExpireChild,
    RekeyChild,
    RekeyIkeSa,
    TerminateClient,
)
from gossipsa.core.model.inputs import RekeyTimesListed
from gossipsa.core.model.lifetimes import Lifetime
from gossipsa.core.model.record import TICKET_SEQUENCE
from gossipsa.identifiers import GatewayInstance
from gossipsa.ipsec.security_association import SaCounters
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

S = 1_000_000_000
ME = GatewayInstance("a", b"a" * 16)
NEVER = Lifetime(0)


class Owner:
    """A gateway whose clients were negotiated at time 0, and imported at `at_s`."""

    def __init__(self, *, ike=NEVER, child=NEVER, at_s=10, is_dated=True, seed=1, clients=1, **taken):
        self.shared = shared = make_shared(ME, peers=AllLive())
        self.ages, self.now_s = SaAges(shared), at_s
        self.lifetimes = Lifetimes(shared, ages=self.ages, ids=UsedMessageIds(shared))
        self.contexts, self.effects = [], []
        for number in range(clients):
            state = make_client_state(Random(seed + number))
            context = self.context = shared.contexts.create(number.to_bytes(16), state)
            name, spis = state.ike_sa.connection, (spi_of(state.ike_sa), state.children[0].outbound_spi)
            times = {(name, ""): ike, (name, state.children[0].name): child}
            self.lifetimes.listed(RekeyTimesListed(seconds={}, lifetimes=times), now_ns=0)
            context.evidence.taken_over(replace(context.record, **{"home": "b", **taken}), 0)
            self.ages.imported(context, dict.fromkeys(spis, 0) if is_dated else {})
            self.lifetimes.imported(context, now_ns=at_s * S)
            self.contexts.append(context)

    def run(self, until_s, *, is_awake=False):
        """Return the kind and time of each effect."""
        seen = []
        while (due_ns := self.lifetimes.next_deadline_ns()) is not None and due_ns <= until_s * S:
            for context in self.contexts if is_awake else ():
                context.evidence.hear(due_ns)
            self.lifetimes.tick(now_ns=max(due_ns, self.now_s * S))
            seen += ((type(each), max(due_ns / S, self.now_s)) for each in self.shared.outbox.effects)
            self.effects, self.shared.outbox.effects = self.shared.outbox.effects or self.effects, []
        self.now_s = until_s
        return seen


def first(seen, kind):
    return next(at_s for each, at_s in seen if each is kind)


@given(st.integers(0, 999), st.integers(100, 20_000), st.integers(0, 80), st.integers(1, 2_000))
def test_rekeys_fall_within_rand_time_and_precede_any_deletion_by_charon(seed, rekey_s, rand_s, margin_s):
    lifetime = Lifetime(rekey_s, rand_s, rekey_s + margin_s)
    seen = Owner(ike=lifetime, child=lifetime, seed=seed).run(rekey_s)
    assert rekey_s - rand_s <= first(seen, RekeyChild) <= rekey_s
    assert rekey_s - rand_s <= first(seen, RekeyIkeSa) <= min(rekey_s, rekey_s - rand_s + margin_s / 2)


def test_rekeys_are_spread_over_rand_time_alike_at_each_owner():
    def times(at_s):
        owners = (Owner(child=Lifetime(1_000, 100, 1_100), seed=seed, at_s=at_s) for seed in range(40))
        return [first(each.run(1_000), RekeyChild) for each in owners]

    assert times(10) == times(800)
    assert min(times(10)) < 920
    assert max(times(10)) > 980


@pytest.mark.parametrize(
    ("settings", "expected"),
    [
        ({"child": Lifetime(100, 0, 160)}, [RekeyChild, RekeyChild, RekeyChild, ExpireChild]),
        ({"ike": Lifetime(100, 0, 160)}, [RekeyIkeSa, RekeyIkeSa, RekeyIkeSa, TerminateClient]),
    ],
)
def test_sa_that_is_not_replaced_ends_at_its_hard_lifetime(settings, expected):
    assert Owner(**settings).run(169) == list(zip(expected, (100, 120, 140, 160), strict=True))


def test_key_without_rekeys_ends_at_its_hard_lifetime():
    assert Owner(child=Lifetime(0, 60, 60)).run(9_999) == [
        (ExpireChild, 60),
        (ExpireChild, 70),
        (ExpireChild, 80),
    ]


def test_unknown_hard_lifetime_ends_nothing():
    seen = Owner(ike=Lifetime(100, 10), child=Lifetime(100, 10)).run(99_999)
    assert {kind for kind, _ in seen} == {RekeyChild, RekeyIkeSa}


def test_overdue_rekey_gets_its_chance_before_the_hard_lifetime_applies():
    seen = Owner(ike=Lifetime(100, 0, 160), at_s=500).run(9_999)
    assert (first(seen, RekeyIkeSa), first(seen, TerminateClient)) == (500, 530)


def test_timers_wait_for_the_import_and_for_a_hung_ike_daemon():
    owner = Owner(child=Lifetime(100, 0, 110))
    owner.shared.contexts.kernel_only.update(owner.shared.replicator.clients())
    assert owner.run(200) == [(DiscardKey, 110)]
    owner.shared.contexts.kernel_only.clear()
    owner.shared.ike_daemon.stopped(is_hung=True)
    assert not owner.run(300)
    owner.shared.ike_daemon.started()
    assert [kind for kind, _ in owner.run(302)] == [RekeyChild]


def test_only_a_timers_request_may_time_out():
    owner = Owner(child=Lifetime(100, 0, 300))
    owner.run(99)
    assert not owner.lifetimes.is_waiting_for(owner.context)
    owner.run(100)
    assert owner.lifetimes.is_waiting_for(owner.context)


def test_sas_that_the_ike_daemon_has_negotiated_are_left_to_it():
    owner = Owner(ike=Lifetime(100, 0, 110), child=Lifetime(100, 0, 110))
    before = owner.context.record
    owner.shared.replicator.change(before.client, make_client_state(Random(2)))
    owner.ages.changed(owner.context, before, 20 * S)
    assert not owner.run(129)
    assert not owner.context.record.spoiled
    assert not owner.run(130)
    assert owner.context.record.spoiled == (owner.context.record.keys[0].outbound_spi,)
    assert owner.lifetimes.next_deadline_ns() is None


@pytest.mark.parametrize(("closes", "expected"), [(False, RekeyChild), (True, TerminateClient)])
def test_child_sa_is_closed_after_its_inactivity(closes, expected):
    owner = Owner(child=Lifetime(0, inactivity_s=100, closes_ike_sa=closes))
    child = owner.context.record.state.children[0]
    assert not owner.run(90)
    used = SaCounters(outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=7, received=0)
    owner.shared.replicator.update_counters(owner.context.client, (used,))
    (kind, at_s), *_ = owner.run(205)
    assert kind is expected
    assert 190 <= at_s <= 200
    assert closes or owner.effects[0].by_deletion


@pytest.mark.parametrize(
    ("settings", "expected_s"),
    [
        ({"ike": Lifetime(14_400, 0, 15_840)}, 70),
        ({"ike": Lifetime(14_400, 0, 15_840), "former_owners": ("a",)}, 15),
        ({"ike": Lifetime(14_400, 0, 15_840), "home": "a"}, 15),
        ({"ike": Lifetime(200, 0, 220)}, 20),
        ({"sequence": TICKET_SEQUENCE}, 70),
        ({}, None),
    ],
)
def test_ike_sa_of_unknown_age_gets_an_extra_rekey(settings, expected_s):
    seen = Owner(is_dated=False, **settings).run(74, is_awake=True)
    assert seen == ([(RekeyIkeSa, expected_s)] if expected_s else [])


def test_extra_rekey_waits_until_the_clients_request_is_answered():
    owner = Owner(is_dated=False, sequence=TICKET_SEQUENCE)
    ids = owner.context.watch_message_ids()
    ids.ignored = 7
    assert not owner.run(120, is_awake=True)
    ids.ignored = None
    assert first(owner.run(130, is_awake=True), RekeyIkeSa)


def test_extra_rekey_waits_for_a_sleeper_and_never_times_out():
    owner = Owner(is_dated=False, ike=Lifetime(200, 0, 220))
    assert {kind for kind, _ in owner.run(999)} == {ActivateClient}
    owner.context.ike_window = None
    owner.context.evidence.hear(999 * S)
    owner.lifetimes.heard(owner.context, 999 * S)
    assert owner.run(999) == [(RekeyIkeSa, 999)]
    assert not owner.lifetimes.is_waiting_for(owner.context)


def test_extra_rekeys_are_paced():
    owner = Owner(is_dated=False, sequence=TICKET_SEQUENCE, clients=20)
    times = [at_s for _, at_s in owner.run(100, is_awake=True)]
    assert len(times) == 20
    assert times[-1] - times[0] == pytest.approx(19 * owner.shared.settings.takeover.rekey_interval_ns / S)
