"""No sequence number is reused if either daemon is killed or stalls. The bench checks each packet."""

import errno
import itertools
from collections.abc import Sequence

import pytest
from msgspec.structs import replace

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.backend import (
    Answer,
)
from gossipsa.backends.memory.sad import Operation
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.core.model.effects import (
    AdoptClients,
    UnblockClient,
)
from gossipsa.core.model.inputs import (
    ClientFailed,
)
from gossipsa.errors import IkeDaemonUnavailableError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from tests.backends.reconciler.bench import (
    Bench,
    KilledError,
    outbound_blocks,
    restore_of,
    route_of,
    with_same_traffic,
)
from tests.daemon.recorders import (
    FIRST,
    LAST,
    RecordingIke,
    RecordingKernel,
    activate_of,
    install_of,
    make_client,
    remove_of,
)

_STALLED = IkeDaemonUnavailableError("stalled")


class _StallingIke(RecordingIke):
    """Queues imports while it is stalled, and installs them when it resumes."""

    def __init__(self, kernel: RecordingKernel) -> None:
        super().__init__(kernel)
        self.is_stalled = False
        self._queued: list[ImportClient] = []

    async def resume(self) -> None:
        await super().import_clients(self._queued)
        self._record.send_traffic()
        self._queued, self.is_stalled = [], False

    async def import_clients(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        if not self.is_stalled:
            return await super().import_clients(clients)
        self._queued += clients
        return (_STALLED,) * len(clients)

    async def forget_clients(self, clients: Sequence[ClientId]) -> tuple[Answer, ...]:
        return (_STALLED,) * len(clients) if self.is_stalled else await super().forget_clients(clients)

    async def discard_unknown_imports(self) -> None:
        if self.is_stalled:
            raise _STALLED
        await self.forget_clients([client for client in self.holds if client not in self.active])


@pytest.fixture
async def ike(bench: Bench) -> _StallingIke:
    bench.ike = _StallingIke(bench.kernel)
    await bench.start()
    return bench.ike


async def _adopted(bench: Bench, *clients: tuple[ClientId, ClientState]) -> tuple[ClientId, ...]:
    await bench.start()
    (answer,) = await bench.do(AdoptClients(clients=clients))
    bench.kernel.send_traffic()
    assert {*answer.clients, *answer.absent} == {client for client, _ in clients}
    return answer.clients


async def _kill_before_the_keys(bench: Bench, effect) -> None:
    async def kill() -> None:
        raise KilledError

    bench.before("replace_sas", kill)
    bench.submit(effect)
    await bench.wait(1)
    assert bench.was_killed


async def _import_as_an_older_release(bench: Bench, client: ClientId, state: ClientState) -> None:
    """Older releases import the real keys, and rely on the block until they have set the numbers."""
    bench.sad.block_outbound(outbound_blocks(state))
    await bench.ike.import_clients([ImportClient(client=client, state=state)])


@pytest.mark.parametrize("procedure", ["takeover", "direct takeover", "restore"])
async def test_gossipsa_may_be_killed_at_any_call_and_lose_its_blocks(procedure, nursery, autojump_clock):
    for calls in itertools.count():
        bench = Bench(nursery)
        await bench.start(is_direct=procedure == "direct takeover")
        if procedure == "restore":
            client, state = await bench.taken_over()
            bench.restart_ike()
            bench.submit(restore_of(client, state))
        else:
            client, state = bench.client(1)
            bench.submit(install_of(client, state), activate_of(client, state))
        bench.kernel.calls_until_kill = calls
        await bench.wait(5)
        if not bench.was_killed:
            break
        bench.sad.unblock_outbound(outbound_blocks(state))
        await _adopted(bench, (client, state))
        bench.restart_ike()
        await bench.do(restore_of(client, state))
        await bench.wait(60)
        bench.kernel.send_traffic()
        assert all(FIRST <= number <= LAST for number in bench.used(state))
    assert calls >= 5
    assert bench.has_traffic(state)


@pytest.mark.parametrize("procedure", ["takeover", "restore", "older release"])
async def test_interrupted_import_is_removed_and_an_idle_client_is_adopted(
    bench: Bench, autojump_clock, procedure
) -> None:
    idle, (client, state) = make_client(2), bench.client(1)
    await bench.connect(*idle)
    if procedure == "takeover":
        await _kill_before_the_keys(bench, install_of(client, state))
    elif procedure == "restore":
        await bench.connect(client, state)
        bench.restart_ike()
        await _kill_before_the_keys(bench, restore_of(client, state))
    else:
        await _import_as_an_older_release(bench, client, state)
    sent = bench.escaped(state)

    assert await _adopted(bench, idle, (client, state)) == (idle[0],)
    assert bench.escaped(state) == sent
    assert {sa.id for sa in bench.sad.sas()} == set(sa_ids(idle[1]))


@pytest.mark.parametrize("is_deletable", [True, False])
async def test_adoption_does_not_lift_the_shared_block_of_an_interrupted_import(
    bench: Bench, autojump_clock, is_deletable
):
    client, state = await bench.taken_over()
    second = with_same_traffic(state)
    await _import_as_an_older_release(bench, *second)
    if not is_deletable:
        bench.sad.refuse_next(Operation.DELETE_SAS, errno.EINVAL, items=6)

    assert await _adopted(bench, (client, state), second) == (client,)
    await bench.wait(10)
    assert bench.has_traffic(state)
    assert bench.used(second[1]) == []


async def test_only_a_numbered_and_unblocked_client_may_be_activated_by_adoption(
    bench: Bench, autojump_clock
) -> None:
    unblocked, blocked, unnumbered = map(make_client, (1, 2, 3))
    await bench.do(install_of(*unblocked), install_of(*blocked), activate_of(*unblocked))
    await bench.ike.import_clients([ImportClient(client=unnumbered[0], state=unnumbered[1])])

    async def hold_if_carrying(clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        return tuple(each.client for each in clients if each.carries_traffic)

    bench.ike.adopt_clients = hold_if_carrying
    assert await _adopted(bench, unblocked, blocked, unnumbered) == (unblocked[0],)


async def test_only_sas_that_the_ike_daemon_installed_show_that_it_crashed(bench, autojump_clock) -> None:
    taken, own, gone = map(make_client, (1, 2, 3))
    await bench.do(install_of(*taken), activate_of(*taken))
    await bench.ike.import_clients([ImportClient(client=own[0], state=own[1])])
    asked = []

    async def note(clients):
        asked.extend(clients)
        return ()

    bench.ike.adopt_clients = note
    await _adopted(bench, taken, own, gone)
    assert [each.client for each in asked if each.has_daemons_sas] == [own[0]]


async def test_late_adoption_leaves_a_takeover_in_progress_alone(bench: Bench, autojump_clock) -> None:
    client, state = bench.client(1)
    adopt = AdoptClients(clients=((client, state),))
    bench.meanwhile("replace_sas", adopt)
    await bench.do(install_of(client, state))
    await bench.do(adopt)
    assert bench.escaped(state) == []

    await bench.do(activate_of(client, state))
    assert bench.escaped(state)[0] == FIRST


async def test_restore_keeps_its_block_when_a_client_that_shares_it_is_unblocked(
    bench: Bench, autojump_clock
) -> None:
    client, state = await bench.taken_over()
    other = with_same_traffic(state)
    await bench.do(
        replace(install_of(*other), is_beside=True), replace(activate_of(*other), stays_blocked=True)
    )
    bench.restart_ike()
    bench.meanwhile("replace_sas", UnblockClient(*other))

    await bench.do(restore_of(client, state))

    assert min(bench.escaped(state)) == FIRST
    assert not bench.sad.blocked_traffic()


async def test_failed_import_keeps_a_shared_block_until_its_sas_are_deleted(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    other = with_same_traffic(state)
    await bench.do(route_of(*other))
    bench.kernel.without_interface.update(sa_ids(state))
    bench.meanwhile("withdraw_sas", UnblockClient(*other))

    await bench.do(replace(install_of(client, state), is_beside=True))

    assert bench.escaped(state) == []
    assert not bench.sad.blocked_traffic()


@pytest.mark.parametrize("make", [install_of, restore_of])
@pytest.mark.parametrize("dies", [False, True])
async def test_late_import_has_no_real_key_and_is_removed(
    bench: Bench, autojump_clock, ike, make, dies
) -> None:
    client, state = bench.client(1)
    if make is restore_of:
        await bench.connect(client, state)
        bench.restart_ike()
    ike.is_stalled = True
    await bench.do(make(client, state))
    await bench.do(remove_of(client, state))
    await bench.wait(100)
    used = bench.used(state)

    await ike.resume()
    assert bench.sad.sas()
    if dies:
        bench.restart_ike()
    await bench.wait(60)

    assert bench.used(state) == used
    assert bench.sad.sas() == ()
    assert not bench.sad.blocked_traffic()


async def test_takeover_succeeds_after_the_ike_daemon_has_caught_up(
    bench: Bench, autojump_clock, ike
) -> None:
    client, state = bench.client(1)
    ike.is_stalled = True
    assert [*map(type, await bench.do(install_of(client, state)))] == [ClientFailed]
    await ike.resume()

    await bench.do(install_of(client, state), activate_of(client, state))
    await bench.wait(60)

    assert bench.has_traffic(state)
    assert bench.used(state)[0] == FIRST


@pytest.mark.parametrize("has_record", [True, False])
async def test_block_of_an_older_release_outlasts_its_queued_import(
    bench: Bench, autojump_clock, ike, has_record
) -> None:
    client, state = bench.client(1)
    ike.is_stalled = True
    await _import_as_an_older_release(bench, client, state)

    await bench.start()
    bench.submit(AdoptClients(clients=((client, state),) if has_record else ()))
    if has_record:
        bench.submit(remove_of(client, state))
    await bench.wait(100)
    await ike.resume()
    await bench.wait(1 if has_record else 11)

    assert bench.escaped(state) == []
    assert bench.sad.sas() == ()
    assert not bench.sad.blocked_traffic()


async def test_inherited_block_without_a_record_stays_while_an_sa_is_at_zero(
    bench: Bench, autojump_clock
) -> None:
    client, state = bench.client(1)
    await _import_as_an_older_release(bench, client, state)

    await _adopted(bench)
    await bench.wait(100)
    assert not bench.has_traffic(state)

    await bench.ike.forget_clients([client])
    await bench.wait(11)
    assert not bench.sad.blocked_traffic()
