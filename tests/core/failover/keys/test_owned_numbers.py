"""An owner accepts each share of lanes once, and moves an SA only to a range that is free and announced."""

from ipaddress import IPv4Address
from random import Random

import pytest
from msgspec.structs import replace

from gossipsa.core.failover.keys import lane_sharing as _lane_sharing
from gossipsa.core.failover.keys.lane_sharing import LaneSharing
from gossipsa.core.failover.keys.numbers import RaisedCeilings, TakeoverNumbers
from gossipsa.core.failover.keys.paced_rekeys import REKEY_OVERDUE_NS, REKEY_REQUESTS_MAX, PacedRekeys
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.model.effects import ActivateClient, MoveNumbers, RekeyChild
from gossipsa.core.model.inputs import ClientChanged, NumbersSpent, PacketLimitReached
from gossipsa.core.model.presumption import Presumption
from gossipsa.core.model.replication_messages import LaneShare, ShareLanes
from gossipsa.identifiers import GatewayInstance
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ikev2.rekey_support import _MS_WINDOWS
from gossipsa.ipsec.lanes import LANE_COUNT, ROUND_PACKETS, SHARED_FIRST, LaneBook
from tests.client_states import after_a_rekey, make_client_state
from tests.core.failover.armed_mesh import OWNER, ArmedMesh
from tests.core.failover.hot_standby.test_arming_conditions import counters_of, notice, parts_of
from tests.core.failover.keys.test_numbers import Standby
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

ME, PEER, THIRD = (GatewayInstance(name, name.encode() * 16) for name in "abc")
CLIENT, STATE = bytes(16), make_client_state(Random(1))
SPI = STATE.children[0].outbound_spi
KEY = (CLIENT, SPI, ME)
SHARE = ShareLanes(to=ME.boot, number=5, shares=(LaneShare(*KEY, 0xF, 0, 0, False),))


@pytest.fixture
def owner():
    shared = make_shared(ME, peers=AllLive())
    shared.contexts.create(CLIENT, STATE)
    return shared


def sharing_of(owner):
    """Return the owner's `LaneSharing`, after it has given all lanes away."""
    owner.ledger.share(KEY, LANE_COUNT)
    return LaneSharing(owner, rekeys=PacedRekeys(owner, ids=UsedMessageIds(owner)))


@pytest.mark.parametrize(
    ("changes", "lanes"),
    [({"number": 6}, 0xF), ({}, 0), ({"number": 4}, 0), ({"number": 6, "to": THIRD.boot}, 0)],
    ids=["next", "duplicate", "overtaken", "for another instance"],
)
def test_only_a_new_share_for_this_instance_counts(owner, changes, lanes):
    sharing = sharing_of(owner)
    sharing.hear(PEER, SHARE, now_ns=0)
    assert owner.ledger.share(KEY, LANE_COUNT) == 0xF
    sharing.hear(PEER, replace(SHARE, **changes), now_ns=0)
    assert owner.ledger.book(KEY).lanes == lanes


def test_sender_that_cannot_be_remembered_is_ignored(owner, monkeypatch):
    monkeypatch.setattr(_lane_sharing, "_SENDERS_MAX", 1)
    sharing = sharing_of(owner)
    for number, (sender, lanes) in enumerate([(PEER, 0xF), (THIRD, 0), (PEER, 0xF)], 1):
        sharing.hear(sender, replace(SHARE, number=number), now_ns=0)
        assert owner.ledger.share(KEY, LANE_COUNT) == lanes


def test_share_of_another_key_with_the_same_spi_is_ignored(owner):
    foreign = replace(SHARE.shares[0], creator=THIRD)
    sharing_of(owner).hear(PEER, replace(SHARE, shares=(foreign,)), now_ns=0)
    assert not owner.ledger.book((CLIENT, SPI, THIRD)).lanes


@pytest.mark.parametrize(
    ("changes", "moves"),
    [
        ({}, True),
        ({"hard": True}, False),
        ({"outbound_spi": SPI + 1}, False),
        ({"destination": IPv4Address("192.0.2.77")}, False),
    ],
)
def test_only_an_sa_in_a_lane_that_is_near_its_limit_moves_on(owner, changes, moves):
    ceilings, context = RaisedCeilings(owner), owner.contexts.ours(CLIENT)
    near = PacketLimitReached(outbound_spi=SPI, destination=STATE.ike_sa.remote.address, hard=False)
    ceilings.packet_limit_reached(near, now_ns=0)
    assert context.record.ceiling_of(SPI) < SHARED_FIRST
    ceilings.numbers_spent(context, SPI, now_ns=0)
    ceilings.use_known(context, 0)
    before = context.record.ceiling_of(SPI)
    ceilings.packet_limit_reached(replace(near, **changes), now_ns=0)
    assert (context.record.ceiling_of(SPI) > before) == moves


def test_each_failed_switchover_skips_a_round_until_only_a_rekey_helps(owner):
    ceilings, context = RaisedCeilings(owner), owner.contexts.ours(CLIENT)
    for _ in range(2):
        before = context.record.ceiling_of(SPI)
        ceilings.go_above_target(context, now_ns=0)
        ceilings.use_known(context, 0)
        assert owner.outbox.effects.pop().numbers.sent >= max(before, SHARED_FIRST) + ROUND_PACKETS
    assert RekeyChild not in map(type, owner.outbox.effects)
    owner.ledger.share(KEY, LANE_COUNT)
    ceilings.go_above_target(context, now_ns=0)
    assert RekeyChild in map(type, owner.outbox.effects)


@pytest.mark.parametrize(("delay_s", "wait_s"), [(0.2, 0.4), (9, 1)], ids=["slow", "silent"])
def test_new_range_is_used_once_the_replicas_know_it_or_stay_silent(delay_s, wait_s):
    mesh = ArmedMesh("redirect", 1)
    ((client, state),) = mesh.states.items()
    mesh.frame_delay_ns = int(delay_s * 1e9)
    mesh.give(OWNER, NumbersSpent(client, state.children[0].outbound_spi))
    mesh.wait(wait_s - 0.1)
    assert not mesh.named_in(MoveNumbers)
    mesh.wait(0.2)
    assert mesh.named_in(MoveNumbers) == [client]


def test_range_of_a_replaced_key_is_not_given_to_its_successor():
    mesh = ArmedMesh("redirect", 1)
    ((client, state),) = mesh.states.items()
    mesh.give(OWNER, NumbersSpent(client, state.children[0].outbound_spi))
    mesh.give(OWNER, ClientChanged(client, after_a_rekey(state)))
    mesh.wait(1.1)
    assert not mesh.named_in(MoveNumbers)


def test_released_client_is_taken_back_above_any_replicas_first_range(owner):
    ranges = TakeoverNumbers(owner).free_ranges(owner.contexts.ours(CLIENT).record)
    assert ranges[SPI].first >= SHARED_FIRST + ROUND_PACKETS


def test_takeover_continues_above_what_was_sent_beyond_the_ceiling():
    standby, sent = Standby("b", 1, 0xFF), SHARED_FIRST + 5
    record = replace(standby.record, counters=counters_of(standby.record.state, sent=sent))
    assert standby.numbers.free_ranges(record)[standby.spi].first > sent


@pytest.mark.parametrize("is_claimed_again", [False, True])
def test_end_of_a_claim_does_not_lower_a_ceiling_that_the_owner_has_raised(is_claimed_again):
    one, other, ceiling = Standby("b", 1, 0xFF), Standby("c", 2, 0xFF00), SHARED_FIRST + 3 * ROUND_PACKETS
    one.grant(claim := other.claim())
    one.record = one.record.with_ceilings({one.spi: ceiling})
    if is_claimed_again:
        one.grant(claim := replace(claim, ceilings=(replace(claim.ceilings[0], ceiling=ceiling + 1),)))
    one.numbers.claim_ended(CLIENT, claim.epoch)
    one.claim()
    assert one.range.first > ceiling


@pytest.mark.parametrize("is_switchover", [False, True])
def test_new_key_without_lanes_stops_only_a_switchover(is_switchover):
    standby = Standby("b", 1, 0xFF)
    standby.claim()
    standby.attempt.consented = is_switchover
    rekeyed = replace(standby.record, keys=(replace(standby.record.keys[0], outbound_spi=standby.spi + 1),))
    assert standby.numbers.suffice(standby.attempt, rekeyed) != is_switchover
    assert not standby.numbers.choose(standby.attempt, rekeyed)


def test_each_key_of_a_client_moves_by_itself():
    shared, second = make_shared(ME, peers=AllLive()), after_a_rekey(STATE).children[0]
    shared.contexts.create(CLIENT, replace(STATE, children=(*STATE.children, second)))
    ceilings, context = RaisedCeilings(shared), shared.contexts.ours(CLIENT)
    for _ in range(2):
        ceilings.numbers_spent(context, second.outbound_spi, now_ns=0)
    ceilings.use_known(context, 0)
    (moved,) = (each.numbers for each in shared.outbox.effects)
    assert (moved.inbound_spi, moved.sent + 1) == (second.inbound_spi, SHARED_FIRST)
    assert shared.ledger.book((CLIENT, second.outbound_spi, ME)).floor_for_others == moved.packet_limit


@pytest.mark.parametrize("hard", [False, True])
def test_child_of_a_client_that_refuses_rekeys_is_deleted_only_at_its_hard_limit(hard):
    shared = make_shared(ME, peers=AllLive())
    windows = replace(STATE.ike_sa, extensions=_MS_WINDOWS, conditions=NatCondition.CLIENT_BEHIND_NAT)
    shared.contexts.create(CLIENT, replace(STATE, ike_sas=(windows,)))
    RaisedCeilings(shared).packet_limit_reached(
        PacketLimitReached(SPI, windows.remote.address, hard), now_ns=0
    )
    assert [each.by_deletion for each in shared.outbox.effects if isinstance(each, RekeyChild)] == [
        True
    ] * hard


def test_takeover_is_followed_by_a_limited_number_of_rekeys_and_a_report():
    mesh = ArmedMesh("redirect", 1)
    mesh.kill(OWNER)
    standby = mesh.wait_for(RekeyChild)
    rekeys, (client,) = parts_of(mesh, standby).rekeys, mesh.states
    for minute in range(1, REKEY_REQUESTS_MAX + 1):
        rekeys.schedule(client, now_ns=mesh.now_ns)
        rekeys.tick(now_ns=mesh.now_ns + minute * REKEY_OVERDUE_NS)
    notice(mesh, standby)
    assert mesh.named_in(RekeyChild) == [client] * REKEY_REQUESTS_MAX
    assert mesh.events()["rekey-overdue"] == 1


# Rekeys that have to wait

MINUTE = 60 * 10**9


def rekeys_after_takeover():
    """Return the new owner's `PacedRekeys` and its client, which has not been asked for a rekey yet."""
    mesh = ArmedMesh("redirect", 1)
    mesh.kill(OWNER)
    parts = parts_of(mesh, mesh.wait_for(ActivateClient))
    mesh.wait(0.05)
    assert not mesh.named_in(RekeyChild)
    return parts.rekeys, parts.contexts.ours(*mesh.states)


@pytest.mark.parametrize("is_asleep", [False, True])
def test_rekey_of_a_sleeping_client_is_put_off_but_not_forgotten(is_asleep):
    rekeys, context = rekeys_after_takeover()
    ids = context.watch_message_ids()
    ids.want(ids.position + 1)
    ids.is_waiting = is_asleep
    rekeys.tick(now_ns=MINUTE)
    assert (RekeyChild in map(type, rekeys._outbox.effects)) != is_asleep
    assert ids.owes_rekey == is_asleep


@pytest.mark.parametrize("lacks_numbers", ["no gateway", "owner", "replica"])
@pytest.mark.parametrize("is_scheduled", [False, True])
def test_presumed_client_gets_no_rekey_and_is_asked_only_if_numbers_are_short(is_scheduled, lacks_numbers):
    (rekeys, context), asked = rekeys_after_takeover(), []
    rekeys._ids.confirm_presumed = lambda each, **_: asked.append(each)
    owned, spi = context.owned, context.record.keys[0].outbound_spi
    owned.record = replace(owned.record, presumed=Presumption(OWNER, owned.record.epoch, 1, b""))
    if lacks_numbers == "owner":
        context.installed.unusable = frozenset({spi})
    elif lacks_numbers == "replica":
        owned.note_lanes(*owned.acknowledged_by(), spi, LaneBook())
    if is_scheduled:
        rekeys.tick(now_ns=MINUTE)
    else:
        rekeys.replace_keys(context, now_ns=MINUTE)
    assert not rekeys._outbox.effects
    assert bool(asked) == (lacks_numbers != "no gateway")
