"""An imported SA gets the requests that the IKE daemon's own timers would have made."""

from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.keys.lifetimes import Lifetimes
from gossipsa.core.failover.keys.sa_ages import SaAges
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.model.dates import Lifetime, spi_of
from gossipsa.core.model.effects import (
    ActivateClient,
    DiscardKey,
    ExpireChild,
    RekeyChild,
    RekeyIkeSa,
)
from gossipsa.core.model.inputs import RekeyTimesListed
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.core.model.record import TICKET_SEQUENCE
from gossipsa.identifiers import GatewayInstance
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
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
            shared.ike_daemon.configured = RekeyTimesListed({state.ike_sa.connection: ike.rekey_s})
            if is_dated:
                self.list(0, ike, child)
            context.evidence.taken_over(replace(context.record, **{"home": "b", **taken}), 0)
            self.ages.imported(context)
            self.lifetimes.imported(context, now_ns=at_s * S)
            self.contexts.append(context)

    def list(self, at_s, ike, child):
        state = self.context.record.state
        named = {spi_of(state.ike_sa): ike, state.children[0].outbound_spi: child}
        listed = (ListedLifetime(spi, at_s * S, it.rekey_s, it.hard_s) for spi, it in named.items())
        self.ages.listed(self.context, listed)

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


@pytest.mark.parametrize("edited", [Lifetime(5, 6), Lifetime(5_000, 6_000), NEVER])
def test_sa_keeps_the_deadlines_that_it_was_negotiated_with(edited):
    owner = Owner(ike=Lifetime(130), child=Lifetime(100, 160))
    owner.list(10, edited, edited)
    owner.shared.ike_daemon.configured = RekeyTimesListed({owner.context.ike_sa.connection: edited.rekey_s})
    owner.lifetimes.settings_changed(10 * S)
    seen = owner.run(169)
    assert [first(seen, each) for each in (RekeyChild, RekeyIkeSa, ExpireChild)] == [100, 130, 160]


def test_sa_that_is_not_replaced_ends_at_its_hard_lifetime():
    expected = [(RekeyChild, 100), (RekeyChild, 120), (RekeyChild, 140), (ExpireChild, 160)]
    assert Owner(child=Lifetime(100, 160)).run(169) == expected


def test_key_without_rekeys_ends_at_its_hard_lifetime():
    assert Owner(child=Lifetime(0, 60)).run(9_999) == [
        (ExpireChild, 60),
        (ExpireChild, 70),
        (ExpireChild, 80),
    ]


def test_unknown_hard_lifetime_ends_nothing():
    seen = Owner(ike=Lifetime(100), child=Lifetime(100)).run(99_999)
    assert {kind for kind, _ in seen} == {RekeyChild, RekeyIkeSa}


def test_timers_of_an_import_are_not_taken_for_the_negotiated_ones():
    owner = Owner(is_dated=False)
    owner.list(10, Lifetime(20), Lifetime(20, 30))
    assert not owner.run(9_999)
    assert not owner.lifetimes.key_ends(owner.context.record)


def test_overdue_rekey_gets_its_chance_before_the_hard_lifetime_applies():
    seen = Owner(child=Lifetime(100, 160), at_s=500).run(9_999)
    assert [first(seen, each) for each in (DiscardKey, RekeyChild, ExpireChild)] == [500, 500, 502]


def test_timers_wait_for_the_import_and_for_a_hung_ike_daemon():
    owner = Owner(child=Lifetime(100, 110))
    owner.shared.contexts.kernel_only.update(owner.shared.replicator.clients())
    assert owner.run(200) == [(DiscardKey, 110)]
    owner.shared.contexts.kernel_only.clear()
    owner.shared.ike_daemon.stopped(is_hung=True)
    assert not owner.run(300)
    owner.shared.ike_daemon.started()
    assert [kind for kind, _ in owner.run(302)] == [RekeyChild]


def test_only_a_timers_request_may_time_out():
    owner = Owner(child=Lifetime(100, 300))
    owner.run(99)
    assert not owner.lifetimes.is_waiting_for(owner.context)
    owner.run(100)
    assert owner.lifetimes.is_waiting_for(owner.context)


def test_sas_that_the_ike_daemon_has_negotiated_are_left_to_it():
    owner = Owner(ike=Lifetime(100), child=Lifetime(100, 110))
    before = owner.context.record
    owner.shared.replicator.change(before.client, make_client_state(Random(2)))
    owner.ages.changed(owner.context, before, 20 * S)
    owner.list(20, Lifetime(100), Lifetime(100, 110))
    assert not owner.run(129)
    assert not owner.context.record.spoiled
    assert not owner.run(130)
    assert owner.context.record.spoiled == (owner.context.record.keys[0].outbound_spi,)
    assert owner.lifetimes.next_deadline_ns() is None


@pytest.mark.parametrize(
    ("settings", "expected_s"),
    [
        ({"ike": Lifetime(14_400)}, 70),
        ({"ike": Lifetime(14_400), "former_owners": ("a",)}, 15),
        ({"ike": Lifetime(14_400), "home": "a"}, 15),
        ({"ike": Lifetime(200)}, 20),
        ({"sequence": TICKET_SEQUENCE}, 70),
        ({}, None),
    ],
)
def test_ike_sa_of_unknown_age_gets_an_extra_rekey(settings, expected_s):
    seen = Owner(is_dated=False, **settings).run(74, is_awake=True)
    assert seen == ([(RekeyIkeSa, expected_s)] if expected_s else [])


def test_windows_behind_nat_gets_no_extra_rekey():
    owner = Owner(is_dated=False, ike=Lifetime(200))
    state = owner.context.record.state
    ike_sa = replace(state.ike_sa, extensions=1 << 6, conditions=NatCondition.CLIENT_BEHIND_NAT)
    assert refuses_child_rekeys(ike_sa)
    owner.shared.replicator.change(owner.context.client, replace(state, ike_sas=(ike_sa,)))
    assert not owner.run(999, is_awake=True)


def test_extra_rekey_waits_until_the_clients_request_is_answered():
    owner = Owner(is_dated=False, sequence=TICKET_SEQUENCE)
    ids = owner.context.watch_message_ids()
    ids.ignored = 7
    assert not owner.run(120, is_awake=True)
    ids.ignored = None
    assert first(owner.run(130, is_awake=True), RekeyIkeSa)


def test_extra_rekey_waits_for_a_sleeper_and_never_times_out():
    owner = Owner(is_dated=False, ike=Lifetime(200))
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
