"""Traffic stays blocked while a stalled IKE daemon may still install SAs that count from zero."""

from __future__ import annotations

import errno
from collections.abc import Sequence

import msgspec
import pytest
import trio
from trio.testing import MockClock

from gossipsa.backends.ike_daemon import Answer, ImportClient
from gossipsa.backends.install.client_checker import ClientChecker
from gossipsa.backends.install.client_parts import blocks_of
from gossipsa.backends.kernel.memory_sad import Operation
from gossipsa.core.model.effects import AdoptClients, RestoreClient, UnblockClient
from gossipsa.core.model.inputs import ClientFailed, ClientInstalled, Input
from gossipsa.daemon.installer import Installer
from gossipsa.errors import IkeDaemonUnavailableError
from gossipsa.identifiers import ClientId
from tests.daemon.recorders import (
    EPOCH,
    FIRST,
    Bench,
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

    def may_install(self, client: ClientId) -> bool:
        return any(each.client == client for each in self._queued)

    async def discard_imports(self, clients: Sequence[ImportClient]) -> tuple[Answer, ...]:
        if self.is_stalled:
            raise _STALLED
        await self.forget_clients([each.client for each in clients])
        return (None,) * len(clients)

    async def discard_unknown_imports(self) -> None:
        if self.is_stalled:
            raise _STALLED
        await self.forget_clients([client for client in self.holds if client not in self.active])


def _bench(ike: _StallingIke | None = None) -> tuple[Bench, _StallingIke]:
    """Return an instance. With `ike`, it is the successor of the instance that ran beside that daemon."""
    bench = Bench(None if ike is None else ike._record)
    bench.ike = bench.backends.ike = ike = ike or _StallingIke(bench.kernel)
    return bench, ike


def _start(nursery: trio.Nursery, bench: Bench) -> Installer:
    async def ignore(_: Input) -> None:
        await trio.lowlevel.checkpoint()

    installer = Installer(
        clients=bench.installer,
        keeper=bench.keeper,
        checker=ClientChecker(bench.backends),
        numbers=bench.numbers,
        answer=ignore,
        ike_daemon_seen=trio.Event(),
        report=bench.reports.append,
    )
    nursery.start_soon(installer.run)
    return installer


@pytest.mark.parametrize("procedure", ["takeover", "restore"])
@pytest.mark.parametrize("dies", [False, True])
async def test_block_stays_until_the_late_sas_are_gone(
    procedure: str, dies: bool, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    bench, ike = _bench()
    client, state = bench.client(1)
    if procedure == "restore":
        await ike.offer(client, state)
        ike.restart()
    ike.is_stalled = True
    installer = _start(nursery, bench)
    restore = RestoreClient(client=client, epoch=EPOCH, state=state)
    installer.submit(restore if procedure == "restore" else install_of(client, state))
    installer.submit(remove_of(client, state))
    await trio.sleep(100)
    sent = list(bench.escaped(state))

    await ike.resume()
    if dies:
        ike.restart()
    await trio.sleep(1)

    assert bench.escaped(state) == sent
    assert bench.sad.sas() == ()
    assert not bench.sad.blocked_traffic()


async def test_later_takeover_fails_until_the_ike_daemon_confirms() -> None:
    bench, ike = _bench()
    client, state = bench.client(1)
    ike.is_stalled = True
    await bench.installer.install([install_of(client, state)])
    (refused,) = await bench.installer.install([install_of(client, state)])
    assert isinstance(refused, ClientFailed)
    assert "earlier import" in refused.reason

    await ike.resume()
    (installed,) = await bench.installer.install([install_of(client, state)])
    assert isinstance(installed, ClientInstalled)
    await bench.installer.abandoned.settle()
    await bench.activate(activate_of(client, state))

    assert bench.escaped(state)[0] == FIRST


async def test_served_client_does_not_unblock_an_abandoned_import() -> None:
    bench, ike = _bench()
    client, state = bench.client(1)
    other = make_client(2)[0]
    bench.backends.serve(other, state)
    ike.is_stalled = True
    await bench.installer.install([msgspec.structs.replace(install_of(client, state), is_beside=True)])
    await bench.installer.unblock([UnblockClient(client=other, state=state)])

    await ike.resume()
    bench.sad.refuse_next(Operation.UNBLOCK_OUTBOUND, errno.ENOMEM)
    await bench.installer.abandoned.settle()
    assert bench.installer.abandoned.has_work
    await bench.installer.abandoned.settle()

    assert bench.escaped(state) == []
    assert not bench.sad.blocked_traffic()
    assert not bench.installer.abandoned.has_work


@pytest.mark.parametrize("has_record", [True, False])
async def test_next_instance_keeps_the_block_and_then_removes_it(
    has_record: bool, nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    bench, ike = _bench()
    client, state = bench.client(1)
    ike.is_stalled = True
    await bench.installer.install([install_of(client, state)])

    installer = _start(nursery, _bench(ike)[0])
    installer.submit(AdoptClients(clients=((client, state),) if has_record else ()))
    if has_record:
        installer.submit(remove_of(client, state))
    await trio.sleep(100)
    await ike.resume()
    await trio.sleep(1 if has_record else 11)

    assert bench.escaped(state) == []
    assert bench.sad.sas() == ()
    assert not bench.sad.blocked_traffic()


async def test_inherited_block_without_a_record_stays_while_an_sa_is_at_zero(
    nursery: trio.Nursery, autojump_clock: MockClock
) -> None:
    bench, ike = _bench()
    client, state = bench.client(1)
    await bench.backends.block(blocks_of({client: state})[0])
    await ike.offer(client, state)

    _start(nursery, _bench(ike)[0]).submit(AdoptClients(clients=()))
    await trio.sleep(100)
    bench.kernel.send_traffic()
    assert bench.escaped(state) == []

    await ike.forget_clients([client])
    await trio.sleep(11)
    assert not bench.sad.blocked_traffic()
