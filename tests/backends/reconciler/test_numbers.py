"""Ranges of sequence numbers, replay windows and rekeys."""

import errno

import pytest
from msgspec.structs import replace

from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.client_parts import (
    inbound_id,
    sa_ids,
)
from gossipsa.core.model.effects import (
    CloseWindow,
    MoveNumbers,
    OutboundNumbers,
    RekeyChild,
)
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, SaCounters
from tests.backends.reconciler.bench import Bench
from tests.daemon.recorders import (
    FIRST,
    LAST,
    activate_of,
    install_of,
    remove_of,
)

NEXT = LAST + 1 + 7 * 2**20


def _move_of(client: ClientId, state: ClientState, *, sent: int, limit: int) -> MoveNumbers:
    (child,) = state.children
    numbers = OutboundNumbers(
        outbound_spi=child.outbound_spi,
        inbound_spi=child.inbound_spi,
        sent=sent,
        packet_limit=limit,
        received=0,
        window_bitmap=(),
    )
    return MoveNumbers(client=client, state=state, numbers=numbers)


async def test_jump_uses_no_number_between_the_ranges(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()

    await bench.do(_move_of(client, state, sent=NEXT - 1, limit=NEXT + 999))
    bench.kernel.send_traffic()

    numbers = bench.escaped(state)
    assert bench.kernel.calls == ["block", "replace_sas", "unblock"]
    assert [number for number in numbers if LAST < number < NEXT] == []
    assert NEXT in numbers
    assert bench.outbound(state).packet_limit == NEXT + 999
    assert bench.reports == []


async def test_raised_limit_leaves_the_numbers_alone(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()

    await bench.do(_move_of(client, state, sent=FIRST - 1, limit=LAST + 2**20))

    assert bench.kernel.calls == ["set_packet_limits"]
    assert bench.outbound(state).packet_limit == LAST + 2**20


async def test_window_goes_on_from_what_the_former_owner_received(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    (child,) = state.children
    received = bench.inbound(state).received + 100
    counters = SaCounters(
        outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=7, received=received
    )
    unknown = replace(counters, inbound_spi=child.inbound_spi + 1)

    await bench.do(CloseWindow(client=client, state=state, counters=(counters, unknown)))

    assert bench.inbound(state).received == received
    assert bench.kernel.calls == ["set_numbers"]
    assert bench.reports == []


async def test_window_that_cannot_be_closed_is_reported(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    (child,) = state.children
    bench.sad.refuse_next(Operation.SET_NUMBERS, errno.EINVAL)
    counters = SaCounters(
        outbound_spi=child.outbound_spi, inbound_spi=child.inbound_spi, sent=7, received=10_000
    )

    await bench.do(CloseWindow(client=client, state=state, counters=(counters,)))

    assert bench.events == ["window-open"]


async def test_range_below_the_numbers_used_is_refused(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()

    await bench.do(_move_of(client, state, sent=10, limit=1000))

    assert bench.events == ["move-refused"]
    assert bench.outbound(state).packet_limit == LAST


async def test_refused_rekey_is_reported(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()

    await bench.do(RekeyChild(client=client, state=state, outbound_spi=state.children[0].outbound_spi))

    assert bench.events == ["rekey-refused"]


async def test_ike_daemon_that_heeds_expiry_is_told_by_the_kernel(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    bench.ike.heeds_expiry = True

    await bench.do(RekeyChild(client=client, state=state, outbound_spi=state.children[0].outbound_spi))

    # It is not asked itself: that would be refused here.
    assert bench.kernel.expired == [inbound_id(state, state.children[0])]
    assert bench.reports == []


async def test_ike_daemon_is_asked_for_a_rekey_of_which_the_kernel_cannot_tell_it(
    bench: Bench, autojump_clock
) -> None:
    client, state = await bench.taken_over()
    bench.ike.heeds_expiry = True
    await bench.kernel.delete_sas([inbound_id(state, state.children[0])])

    await bench.do(RekeyChild(client=client, state=state, outbound_spi=state.children[0].outbound_spi))

    assert bench.events == ["rekey-refused"]


@pytest.mark.parametrize(
    ("operation", "first"),
    [(Operation.BLOCK_OUTBOUND, NEXT), (Operation.REPLACE_SAS, NEXT), (Operation.SET_PACKET_LIMITS, FIRST)],
)
async def test_refused_move_is_reported_once_and_retried(
    bench: Bench, autojump_clock, operation, first
) -> None:
    client, state = await bench.taken_over()
    bench.sad.refuse_next(operation, errno.EINVAL, items=2)

    await bench.do(_move_of(client, state, sent=first - 1, limit=NEXT + 999))
    assert bench.has_traffic(state)
    assert bench.outbound(state).packet_limit == LAST

    await bench.wait(2)
    assert bench.outbound(state).packet_limit == NEXT + 999
    assert bench.events == ["move-refused"]


async def test_jump_that_loses_the_sa_ends_in_a_rekey(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    bench.sad.refuse_next(Operation.REPLACE_SAS, errno.EINVAL)
    bench.before("replace_sas", lambda: bench.kernel.delete_sas([bench.outbound(state).id]))

    await bench.do(_move_of(client, state, sent=NEXT - 1, limit=NEXT + 999))
    await bench.wait(1)

    assert all(FIRST <= number <= LAST for number in bench.escaped(state))
    assert set(bench.events) == {"move-refused", "rekey-refused"}


async def test_refused_keys_spend_their_range(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    bench.sad.refuse_next(Operation.REPLACE_SAS, errno.ETIMEDOUT, items=2)
    (failed,) = await bench.do(install_of(client, state))
    assert failed.has_spent_numbers

    await bench.do(install_of(client, state), activate_of(client, state))

    assert bench.outbound(state).sent == bench.outbound(state).packet_limit
    assert not bench.has_traffic(state)
    assert bench.events == ["rekey-refused"]


async def test_range_of_a_client_that_never_confirmed_is_used_again(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.do(*(make(client, state) for make in (install_of, remove_of, install_of, activate_of)))
    assert bench.used(state)[0] == FIRST


@pytest.mark.parametrize("is_flushed", [False, True])
async def test_used_range_continues_only_after_a_final_counter(
    bench: Bench, autojump_clock, is_flushed: bool
) -> None:
    client, state = await bench.taken_over()
    if is_flushed:
        bench.sad.delete_sas(sa_ids(state))
    await bench.do(*(make(client, state) for make in (remove_of, install_of, activate_of)))
    assert bench.has_traffic(state) != is_flushed
