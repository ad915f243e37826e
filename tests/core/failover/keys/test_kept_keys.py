"""When a client keeps its keys after an exact move."""

import pytest
from msgspec.structs import replace

from gossipsa.core.model.final_states import FinalState, KeyAge
from gossipsa.core.model.inputs import RekeyTimesListed
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.ipsec.lanes import SHARED_END
from tests.core.failover.one_gateway import CLIENT, ME, NOW, REPLICA, SPARE, STATE, OneGateway, S, record_of

SPI = STATE.children[0].outbound_spi
STATED = FinalState(CLIENT, record_of().epoch, 1, b"", 10, "", 0, (KeyAge(SPI, 90_000),))


def moved(*, is_exact=True, is_listed=True, state=STATED):
    gateway = OneGateway()
    context = gateway.redirect()
    context.attempt.final = state if is_exact else None
    gateway.own(record_of(ME, 3, keys=record_of().keys), copies=(REPLICA,))
    gateway.ledger.keeps_spares = True
    keys = gateway.rekeys.keys
    if is_listed:
        keys.dates.listed(context, [ListedLifetime(SPI, NOW - 90 * 10**9, 3_600)])
    keys.inherit(context, state, stated_ns=NOW)
    return gateway, keys, context


def test_exactly_moved_key_is_kept_with_its_age():
    _, keys, context = moved()
    assert keys.why_rekey(context) == ""
    assert keys.dates.of(context)[SPI].at_ms == NOW // 10**6 - 90_000


@pytest.mark.parametrize("how", [{"is_exact": False}, {"state": replace(STATED, key_ages=())}])
def test_key_is_replaced_unless_an_exact_move_has_named_it(how):
    _, keys, context = moved(**how)
    assert "due for replacement" in keys.why_rekey(context)


def test_key_with_an_unknown_lifetime_is_replaced():
    _, keys, context = moved(is_listed=False)
    assert "lifetime of its keys is unknown" in keys.why_rekey(context)


def test_key_with_a_limit_that_an_import_restarts_is_replaced():
    gateway, keys, context = moved()
    gateway.shared.ike_daemon.configured = RekeyTimesListed({}, frozenset({("net", "net")}))
    assert "limit in bytes, packets or inactivity" in keys.why_rekey(context)


def test_key_whose_numbers_run_out_is_replaced():
    _, keys, context = moved()
    context.owned.record = replace(
        context.record, keys=(replace(context.record.keys[0], ceiling=SHARED_END - 9),)
    )
    assert "too few sequence numbers" in keys.why_rekey(context)


def test_last_counters_are_awaited_for_a_minute_and_only_from_a_running_former_owner():
    gateway, keys, context = moved()
    context.evidence.former = SPARE
    assert "last sequence numbers" in keys.why_rekey(context)
    assert [keys.awaits_counters(context, NOW + each * S) for each in (59, 60)] == [True, False]
    gateway.peers.fail(SPARE)
    assert not keys.awaits_counters(context, NOW)
