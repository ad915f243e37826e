"""Armed clients: nothing on the host before a failover, one sending, and no harm to served clients."""

import errno

import pytest
from msgspec.structs import replace

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.buffers import UndoneError
from gossipsa.backends.kernel.data_paths import NotInstalledError
from gossipsa.backends.reconciler.arming import RETRY_S
from gossipsa.core.model.effects import (
    AdoptClients,
    ArmClients,
    ArmedClient,
    DeleteUnusedRoutes,
    DisarmClients,
    ForwardArmed,
    PatchWindows,
)
from gossipsa.core.model.inputs import (
    ArmedForwarded,
    ArmingPossible,
    CheckAnswered,
    ClientImported,
    ClientRemoved,
    ClientsArmed,
    HostWasEmpty,
    IkeDaemonStarted,
)
from gossipsa.errors import KernelError
from gossipsa.ipsec.security_association import SaCounters
from tests.backends.reconciler.bench import with_same_traffic
from tests.backends.reconciler.test_liveness_checks import check_of
from tests.backends.reconciler.test_order_of_work import told
from tests.daemon.recorders import FIRST, LAST, activate_of, install_of, numbers_of, remove_of


def arm_of(client, state, **numbers) -> ArmClients:
    offered = tuple(replace(each, **numbers) for each in numbers_of(state))
    return ArmClients(clients=(ArmedClient(client=client, state=state, numbers=offered, route_generation=2),))


def forward_of(*clients) -> ForwardArmed:
    return ForwardArmed(clients=clients)


def patch_of(client, state, received: int) -> PatchWindows:
    (child,) = state.children
    spis = {"outbound_spi": child.outbound_spi, "inbound_spi": child.inbound_spi}
    return PatchWindows(
        counters=((client, (SaCounters(**spis, sent=9, received=received, window_bitmap=()),)),)
    )


@pytest.fixture
async def armed(bench):
    await bench.start(arms=True)
    client = bench.client(1)
    await bench.do(arm_of(*client))
    assert set(bench.answers) == {HostWasEmpty(), ArmingPossible(), ClientsArmed()}
    return client


async def test_arming_leaves_the_host_unchanged(bench, armed, autojump_clock) -> None:
    await bench.do(patch_of(*armed, 900))
    assert (bench.kernel.calls, bench.sad.sas(), bench.sad.routes()) == ([], (), ())
    answers = await bench.do(DisarmClients(clients=armed[:1]), forward_of(armed[0]))
    assert answers == (ArmedForwarded(skipped=armed[:1]),)


async def test_client_has_traffic_without_a_block_and_reaches_charon(bench, armed, autojump_clock) -> None:
    client, state = armed
    assert await bench.do(patch_of(*armed, 900), forward_of(client)) == (ArmedForwarded(forwarded=(client,)),)
    assert bench.kernel.calls == []
    assert bench.has_traffic(state)
    assert (bench.used(state)[0], bench.inbound(state).received) == (FIRST, 900)
    await bench.do(DeleteUnusedRoutes())
    assert list(bench.sad.route_generations().values()) == [2]

    await bench.do(activate_of(client, state.with_message_ids(initiator=4, responder=77)))
    assert await bench.wait(1) == (ClientImported(client=client),)
    assert bench.host.table.entries[client].state.ike_sa.message_id_responder == 77
    assert bench.has_traffic(state)


async def test_numbers_are_sent_once_even_if_the_core_offers_them_again(bench, armed, autojump_clock) -> None:
    client, state = armed
    await bench.do(patch_of(*armed, 900), forward_of(client))
    assert bench.has_traffic(state)
    for before in ([], [arm_of(*armed)], [remove_of(*armed), arm_of(*armed)]):
        await bench.do(*before)
        assert await bench.do(forward_of(client)) == (ArmedForwarded(skipped=(client,)),)

    await bench.do(arm_of(*armed, sent=LAST + 10_000, packet_limit=LAST + 20_000))
    await bench.do(forward_of(client))
    assert bench.has_traffic(state)
    assert bench.inbound(state).received == 900, "what this host has received stays a replay"


async def test_removal_waits_for_the_sending(bench, armed, autojump_clock) -> None:
    answers = await bench.do(forward_of(armed[0]), remove_of(*armed))
    assert list(map(type, answers)) == [ArmedForwarded, ClientRemoved]
    assert (bench.sad.sas(), bench.sad.routes(), bench.host.table.entries) == ((), (), {})


@pytest.mark.parametrize("clash", ["traffic", "spi"])
async def test_client_that_connects_after_the_arming_is_not_disturbed(bench, armed, autojump_clock, clash):
    client, state = armed
    live, own = with_same_traffic(state) if clash == "traffic" else bench.client(2)
    if clash == "spi":
        child = replace(own.children[0], inbound_spi=state.children[0].inbound_spi)
        own = replace(own, ike_sas=(replace(own.ike_sa, local=state.ike_sa.local),), children=(child,))
    await bench.connect(live, own)
    before = bench.sad.sa_ids()
    assert (await bench.do(forward_of(client), remove_of(*armed)))[0] == ArmedForwarded(skipped=(client,))
    assert bench.sad.sa_ids() == before
    assert bench.has_traffic(own)


@pytest.mark.parametrize("kind", [NotInstalledError, UndoneError, KernelError])
async def test_refusal_spends_the_numbers_unless_no_key_was_sent(bench, armed, autojump_clock, kind) -> None:
    client, state = armed
    bench.paths.refusal = kind("refused", errno=errno.EEXIST)
    (answer,) = await bench.do(forward_of(client))
    assert (answer.skipped if kind is NotInstalledError else answer.failed) == (client,)
    assert bench.host.table.entries == {}
    bench.paths.refusal = None
    await bench.do(install_of(*armed), activate_of(*armed))
    assert bench.has_traffic(state) == (kind is NotInstalledError)


async def test_next_instance_adopts_a_client_that_was_only_sent(bench, armed, autojump_clock) -> None:
    async def has_none(_):
        return ()

    bench.ike.adopt_clients = has_none
    await bench.do(forward_of(armed[0]))
    await bench.start(arms=True)
    assert bench.has_traffic(armed[1])
    await bench.do(AdoptClients(clients=(armed,)))
    assert ClientImported(client=armed[0]) in await bench.wait(1)
    assert bench.has_traffic(armed[1])


async def test_new_trap_in_the_configuration_disarms_the_client(bench, armed, autojump_clock) -> None:
    async def refresh() -> None:
        bench.host.scopes.policies = {("", armed[1].children[0].name): ChildPolicy(has_trap=True)}

    bench.host.scopes.refresh = refresh
    await bench.host.refresh_scopes()
    assert await bench.wait(1) == (ArmingPossible(lost=armed[:1]),)
    assert await bench.do(arm_of(*armed)) == (ClientsArmed(refused=armed[:1]),)


async def test_failed_encoding_is_tried_again(bench, armed, autojump_clock) -> None:
    bench.paths.can_encode = False
    assert await bench.do(arm_of(*armed)) == (ClientsArmed(refused=armed[:1]),)
    assert await bench.wait(RETRY_S + 1) == (ArmingPossible(),)


async def test_client_of_a_switchover_is_in_charon_before_its_redirect(bench, armed, autojump_clock) -> None:
    await bench.do(replace(install_of(*armed), imports_first=True))
    (activated,) = await bench.do(activate_of(*armed))
    await bench.stop()
    assert not activated.is_kernel_only
    assert armed[0] in bench.ike.active


async def test_few_clients_reach_charon_without_delay(bench, armed, autojump_clock) -> None:
    bench.paths.worthwhile_from, unarmed = 3, bench.client(2)
    await bench.do(forward_of(armed[0]), activate_of(*armed), install_of(*unarmed), activate_of(*unarmed))
    assert bench.ike.active.keys() == {armed[0], unarmed[0]}
    assert ClientImported(client=unarmed[0]) not in bench.answers, "it has needed no hand-over"


@pytest.mark.parametrize("leftover", [None, "in the kernel", "in the IKE daemon"])
async def test_only_a_host_without_any_client_is_reported_as_empty(bench, autojump_clock, leftover):
    if leftover == "in the kernel":
        await bench.do(install_of(*bench.client(1)))
    await bench.start(arms=True, has_ike_daemon=False)
    bench.reconciler.ike_daemon_started(IkeDaemonStarted(resumed=leftover == "in the IKE daemon"))
    assert (HostWasEmpty() in await bench.wait(1)) == (leftover is None)


async def test_check_of_a_client_without_traffic_is_answered_after_its_commit(bench, armed, autojump_clock):
    bench.submit(forward_of(armed[0]))
    bench.reconciler.hear(check_of(armed[1]))
    await bench.wait(0.1)
    await bench.do(activate_of(*armed))
    assert len(told(bench, CheckAnswered)) == 1
