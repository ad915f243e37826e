"""Restoring clients in a restarted IKE daemon, and adopting them after a restart of gossipsa."""

import errno
import itertools
from collections.abc import Sequence

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.backend import (
    SetNumbers,
)
from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.client_parts import (
    outbound_id,
    sa_ids,
)
from gossipsa.backends.reconciler.imports import REFUSED_MAX_S
from gossipsa.backends.reconciler.packet_limits import CREATOR_LAST, SENT_MARGIN
from gossipsa.core.model.effects import (
    AdoptClients,
    DeleteUnusedRoutes,
    ExpectRequest,
    RemoveClient,
    Report,
)
from gossipsa.core.model.inputs import (
    ClientLost,
    ClientRestored,
    ClientsAdopted,
    NumbersSpent,
)
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId
from tests.backends.reconciler.bench import Bench, restore_of
from tests.daemon.recorders import (
    EPOCH,
    FIRST,
    LAST,
    activate_of,
    install_of,
    make_client,
)


async def test_restored_client_goes_on_above_every_number_that_it_used(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over(1)
    bench.restart_ike()

    answers = await bench.do(restore_of(client, state))
    bench.kernel.send_traffic()

    assert answers == (ClientRestored(client=client, epoch=EPOCH),)
    assert bench.kernel.calls == [
        "await_configured",
        "block",
        "block_inbound",
        "delete_policies",
        "delete_sas",
        "import",
        "add_sas",
        "replace_sas",
        "unblock",
        "activate",
    ]
    numbers = bench.escaped(state)
    steps = [later - earlier for earlier, later in itertools.pairwise(numbers)]
    # One number after the other, but for one gap.
    assert [step for step in steps if step != 1] == [SENT_MARGIN + 1]
    assert bench.outbound(state).packet_limit == LAST
    assert bench.inbound(state).received == 500


async def test_client_without_kernel_sas_is_not_restored_from_zero(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    bench.sad.delete_sas(sa_ids(state))
    bench.restart_ike()

    (answer,) = await bench.do(restore_of(client, state))

    assert isinstance(answer, ClientLost)
    assert "import" not in bench.kernel.calls
    assert not bench.sad.blocked_traffic()


async def test_child_that_the_kernel_lost_is_left_out(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over(1)
    bench.restart_ike()
    (child,) = state.children
    gone = replace(child, inbound_spi=1000, outbound_spi=1001)
    with_gone = replace(state, children=(gone, child))

    (answer,) = await bench.do(restore_of(client, with_gone))

    assert isinstance(answer, ClientRestored)
    assert bench.ike.holds[client].children == (child,)


async def test_restoring_a_record_without_child_sas_leaves_the_traffic_flowing(
    bench: Bench, autojump_clock
) -> None:
    """A client that was found without a record has CHILD_SAs that gossipsa does not know until a rekey."""
    client, state = await bench.taken_over(1)
    bench.restart_ike()

    answers = await bench.do(restore_of(client, replace(state, children=())))
    sent_before = len(bench.escaped(state))
    bench.kernel.send_traffic()

    assert answers == (ClientRestored(client=client, epoch=EPOCH),)
    assert len(bench.escaped(state)) > sent_before


async def test_adoption_tells_who_is_still_here_and_how_far_they_are(bench: Bench, autojump_clock) -> None:
    here, here_state = await bench.taken_over(1)
    gone, gone_state = bench.client(2)
    bench.restart_ike()

    await bench.start()
    (answer,) = await bench.do(AdoptClients(clients=((gone, gone_state), (here, here_state))))

    assert isinstance(answer, ClientsAdopted)
    assert answer.clients == (here,)
    assert answer.absent == (gone,)
    (counters,) = answer.counters
    # `>=`: traffic goes on while the kernel is read.
    assert bench.outbound(here_state).sent >= counters.sent >= FIRST
    assert counters.received == 500
    assert here in bench.ike.active


async def test_very_many_clients_are_told_of_part_by_part(bench: Bench, autojump_clock) -> None:
    here, here_state = await bench.taken_over(1)
    others = tuple(make_client(number) for number in range(2, 300))

    await bench.start()
    answers = await bench.do(AdoptClients(clients=((here, here_state), *others)))

    told = [answer for answer in answers if isinstance(answer, ClientsAdopted)]
    assert len(told) == len(answers) > 1
    assert [client for answer in told for client in answer.clients] == [here]
    assert [client for answer in told for client in answer.absent] == [client for client, _ in others]


async def test_block_that_a_dead_boot_left_is_lifted_by_adoption(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))

    await bench.start()
    await bench.do(AdoptClients(clients=((client, state),)))
    bench.kernel.send_traffic()

    assert bench.escaped(state)[0] == FIRST


async def test_ike_daemon_that_cannot_be_asked_holds_nobody(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over(1)
    bench.ike.refuses.add("adopt")

    await bench.start()
    (answer,) = await bench.do(AdoptClients(clients=((client, state),)))

    assert answer == ClientsAdopted(clients=(), absent=(client,), counters=())
    assert bench.events == ["adoption-failed"]


async def test_client_whose_keys_were_all_replaced_meanwhile_is_still_here(
    bench: Bench, autojump_clock
) -> None:
    client, state = await bench.taken_over(1)

    async def hold_all(clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        return tuple(each.client for each in clients)

    bench.ike.adopt_clients = hold_all  # type: ignore[method-assign]
    (child,) = state.children
    old = replace(child, inbound_spi=1000, outbound_spi=1001)
    outdated = replace(state, children=(old,))

    await bench.start()
    (answer,) = await bench.do(AdoptClients(clients=((client, outdated),)))

    assert answer == ClientsAdopted(clients=(client,), absent=(), counters=())


async def test_adoption_writes_to_no_sa(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    await bench.connect(client, state)
    bench.restart_ike()
    bench.kernel.destinations.clear()
    before = bench.sad.sas()

    await bench.start()
    await bench.do(AdoptClients(clients=((client, state),)))

    assert bench.sad.sas() == before


async def test_fence_of_a_taker_at_the_first_lane_is_no_creators(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    effect = install_of(client, state)
    first_lane = replace(effect.numbers[0], sent=2**30 - 1, packet_limit=2**30 + 2**20 - 1)
    await bench.do(replace(effect, numbers=(first_lane,)))
    bench.kernel.destinations.clear()
    bench.restart_ike()

    await bench.start()
    await bench.do(AdoptClients(clients=((client, state),)))

    assert bench.outbound(state).packet_limit == 2**30 + 2**20 - 1


@pytest.mark.parametrize("sent", [5, 2**29 + 5, 2**30 - 2 - SENT_MARGIN // 2])
async def test_unfenced_creator_is_restored_below_the_shared_region(
    bench: Bench, autojump_clock, sent: int
) -> None:
    client, state = bench.client(1)
    bench.kernel.destinations.clear()
    await bench.connect(client, state)
    bench.sad.set_numbers([SetNumbers(id=outbound_id(state, state.children[0]), sent=sent)])
    bench.restart_ike()

    *spent, answer = await bench.do(restore_of(client, state))

    assert isinstance(answer, ClientRestored)
    assert bool(spent) == (sent + SENT_MARGIN >= CREATOR_LAST)
    assert bench.outbound(state).packet_limit == CREATOR_LAST
    assert bench.outbound(state).sent == min(sent + SENT_MARGIN, CREATOR_LAST)


async def test_ike_daemon_that_refuses_to_wait_for_a_request_is_reported(
    bench: Bench, autojump_clock
) -> None:
    client, _ = await bench.taken_over(1)
    expected = ExpectRequest(client=client, message_id=7)
    assert await bench.do(expected) == ()
    assert bench.reports == []
    bench.ike.refuses.add("expect")
    assert await bench.do(expected) == ()
    assert bench.events == ["request-unexpected"]
    assert bench.kernel.calls == ["expect", "expect"]


async def test_routes_that_no_client_needs_are_deleted(bench: Bench, autojump_clock) -> None:
    _, left = await bench.taken_over(1)
    await bench.start()
    _, served = await bench.taken_over(2)

    await bench.do(DeleteUnusedRoutes())

    assert set(left.ike_sa.virtual_addresses).isdisjoint(bench.sad.routes())
    assert bench.sad.routes() == served.ike_sa.virtual_addresses
    assert bench.reports == [Report(event="unused-routes-deleted")]


async def test_traffic_flows_until_the_ike_daemon_has_loaded_its_connections(
    bench: Bench, autojump_clock
) -> None:
    client, state = await bench.taken_over()
    bench.restart_ike()
    bench.ike.refuses.add("await_configured")

    bench.submit(restore_of(client, state))
    assert await bench.wait(20) == ()
    assert set(bench.kernel.calls) == {"await_configured"}
    assert bench.events == ["import-failed"]
    assert bench.has_traffic(state)

    bench.ike.refuses.clear()
    assert await bench.wait(3) == (ClientRestored(client=client, epoch=EPOCH),)
    assert bench.has_traffic(state)


async def test_client_whose_connection_stays_away_is_reported_once_and_retried(
    bench: Bench, autojump_clock
) -> None:
    client, state = await bench.taken_over()
    bench.restart_ike()
    bench.ike.unfit[client] = IkeDaemonError("no-connection")

    bench.submit(restore_of(client, state))

    assert await bench.wait(2 * REFUSED_MAX_S) == (ClientLost(client, EPOCH, "no-connection", True),)
    assert bench.has_traffic(state)

    bench.ike.unfit.clear()
    assert await bench.wait(3) == (ClientRestored(client, EPOCH),)


@pytest.mark.parametrize(
    "operation",
    [
        Operation.BLOCK_OUTBOUND,
        Operation.BLOCK_INBOUND,
        Operation.DELETE_OUTBOUND_POLICIES,
        Operation.DELETE_SAS,
        Operation.ADD_SAS,
    ],
)
async def test_refused_step_of_a_restore_is_retried(
    bench: Bench, autojump_clock, operation: Operation
) -> None:
    client, state = await bench.taken_over()
    bench.restart_ike()
    bench.sad.refuse_next(operation, errno.EINVAL)

    assert await bench.do(restore_of(client, state)) == ()
    if operation in (Operation.BLOCK_OUTBOUND, Operation.BLOCK_INBOUND):
        assert bench.has_traffic(state)

    assert await bench.wait(1) == (ClientRestored(client=client, epoch=EPOCH),)
    assert bench.has_traffic(state)
    assert min(bench.escaped(state)) == FIRST


@pytest.mark.parametrize("operation", [Operation.ADD_SAS, Operation.REPLACE_SAS])
async def test_restore_that_keeps_failing_leaves_nothing_behind(
    bench: Bench, autojump_clock, operation: Operation
) -> None:
    client, state = await bench.taken_over()
    bench.restart_ike()
    bench.sad.refuse_next(operation, errno.EINVAL, items=100)

    bench.submit(restore_of(client, state))

    assert [*map(type, await bench.wait(20))] == [ClientLost]
    assert bench.sad.sas() == ()
    assert min(bench.escaped(state)) == FIRST
    assert not bench.sad.blocked_traffic()


async def test_child_without_its_outbound_sa_is_restored_blocked_and_rekeyed(
    bench: Bench, autojump_clock
) -> None:
    """charon installs the outbound SA of a rekeyed CHILD_SA later than the inbound one."""
    client, state = await bench.taken_over()
    bench.sad.delete_sas([bench.outbound(state).id])
    bench.restart_ike()

    assert await bench.do(restore_of(client, state)) == (
        NumbersSpent(client=client, outbound_spi=state.children[0].outbound_spi),
        ClientRestored(client=client, epoch=EPOCH),
    )

    assert not bench.has_traffic(state)
    assert bench.outbound(state).sent == bench.outbound(state).packet_limit
    assert bench.events == ["rekey-refused"]


async def test_restore_never_continues_the_counter_of_a_decoy(bench: Bench, autojump_clock) -> None:
    client, state = await bench.taken_over()
    await bench.ike.import_clients([ImportClient(client=client, state=state, with_decoy_keys=True)])
    bench.restart_ike()

    await bench.do(restore_of(client, state))
    await bench.wait(60)

    assert not bench.has_traffic(state)
    assert min(bench.used(state)) == FIRST
    assert client in bench.reconciler.unrepaired()


async def test_client_that_confirms_after_the_ike_daemon_restarted_is_imported_again(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.restart_ike()

    await bench.do(activate_of(client, state))

    assert client in bench.ike.active
    assert bench.has_traffic(state)


async def test_a_client_that_is_removed_during_the_search_is_not_adopted(bench, autojump_clock):
    client, state = await bench.taken_over()
    await bench.start()
    adopt = bench.ike.adopt_clients

    async def adopt_slowly(clients):
        held = await adopt(clients)
        assert client in held
        bench.reconciler.submit(RemoveClient(client=client, epoch=EPOCH, state=state))
        await trio.sleep(1)
        return held

    bench.ike.adopt_clients = adopt_slowly
    await bench.do(AdoptClients(clients=((client, state),)))
    await bench.wait(2)
    assert not bench.host.table.entries
