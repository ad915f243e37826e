"""Clients that bypass the IKE daemon: their traffic, their import, and what a restarted gossipsa finds."""

from __future__ import annotations

from collections.abc import Sequence

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.install.client_checker import ClientChecker
from gossipsa.backends.install.client_parts import sa_ids
from gossipsa.backends.install.deferred_imports import FAILURES_MAX, ImportDeferred
from gossipsa.backends.install.kernel_only import REQUESTS_MAX
from gossipsa.backends.install.sequence_number_fence import SequenceNumberFence
from gossipsa.backends.kernel.backend import Answer, IkeDatagram
from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.kernel.data_paths import NewDataPath, OwnPolicy, own_reqid
from gossipsa.core.model.effects import AdoptClients, KeepAddresses, RestoreClient, StartForwarding
from gossipsa.core.model.inputs import (
    ClientActivated,
    ClientImported,
    ClientNotImported,
    ClientRestored,
    ForwardingStarted,
    Input,
)
from gossipsa.daemon.gathered_inputs import GatheredInputs
from gossipsa.daemon.installer import Installer
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from tests.daemon.recorders import EPOCH, FIRST, LAST, Bench, activate_of, install_of


class _Paths:
    """Installs every client in the bench's kernel."""

    def __init__(self, bench: Bench) -> None:
        self._kernel = bench.kernel
        self.redelivered: list[IkeDatagram] = []

    async def learn(self, states: Sequence[ClientState]) -> None:
        raise AssertionError("no client goes through the IKE daemon")

    def covers(self, state: ClientState) -> bool:
        return True

    async def add(self, paths: Sequence[NewDataPath]) -> tuple[Answer, ...]:
        for path in paths:
            reqid = own_reqid(path.state.children[0].inbound_spi)
            await self._kernel.add_sas([replace(sa, reqid=reqid) for sa in client_sas(path.state)])
            await self._kernel.set_packet_limits(path.limits)
            await self._kernel.set_numbers(path.numbers)
        return (None,) * len(paths)

    async def own_traffic(self) -> tuple[OwnPolicy, ...]:
        return ()

    async def redeliver(self, datagram: IkeDatagram) -> None:
        self._kernel.calls.append("redeliver")
        self.redelivered.append(datagram)


async def _carried() -> tuple[Bench, _Paths, ClientId, ClientState]:
    bench = Bench()
    paths = bench.installer.kernel_only.paths = _Paths(bench)
    client, state = bench.client(1)
    await bench.installer.install([install_of(client, state)])
    answers = await bench.installer.let_through([activate_of(client, state)])
    assert answers == (ClientActivated(client=client, epoch=EPOCH, is_kernel_only=True),)
    return bench, paths, client, state


def _request(state: ClientState, message_id: int) -> IkeDatagram:
    ike_sa = state.ike_sa
    header = bytes([46, 0x20, 37, 0x08]) + message_id.to_bytes(4, "big") + (28).to_bytes(4, "big")
    return IkeDatagram(ike_sa.remote, ike_sa.local, ike_sa.spis.initiator + ike_sa.spis.responder + header)


def _assert_numbers_rise(bench: Bench, state: ClientState) -> None:
    numbers = bench.escaped(state)
    assert numbers[0] == FIRST
    assert list(numbers) == sorted(set(numbers))


async def test_traffic_flows_before_the_import_and_continues_above_its_numbers() -> None:
    bench, _, client, state = await _carried()
    bench.kernel.send_traffic()
    before = len(bench.escaped(state))
    assert "import" not in bench.kernel.calls

    answers = await bench.keeper.deferred.import_clients([ImportDeferred(client=client)])
    bench.kernel.send_traffic()

    assert answers == (ClientImported(client=client),)
    assert len(bench.escaped(state)) > before > 0
    _assert_numbers_rise(bench, state)
    assert bench.outbound(state).packet_limit == LAST
    assert not bench.installer.kernel_only


@pytest.mark.parametrize("is_direct", [True, False])
async def test_traffic_flows_before_the_activation_once_forwarding_has_started(is_direct) -> None:
    bench = Bench()
    bench.installer.kernel_only.paths = _Paths(bench) if is_direct else None
    client, state = bench.client(1)
    await bench.installer.install([install_of(client, state)])
    bench.kernel.send_traffic()
    assert not bench.escaped(state)

    answers = await bench.installer.start_forwarding([StartForwarding(client, EPOCH, state)])
    bench.kernel.send_traffic()
    before = len(bench.escaped(state))
    await bench.installer.let_through([activate_of(client, state)])
    bench.kernel.send_traffic()

    assert answers == (ForwardingStarted(client=client, epoch=EPOCH),)
    assert len(bench.escaped(state)) > before > 0
    _assert_numbers_rise(bench, state)
    assert bench.installer.called == 0


async def test_a_client_whose_installation_failed_is_not_forwarded() -> None:
    bench = Bench()
    bench.ike.refuses.add("import")
    client, state = bench.client(1)
    await bench.installer.install([install_of(client, state)])

    assert await bench.installer.start_forwarding([StartForwarding(client, EPOCH, state)]) == ()
    assert not await bench.kernel.routes()


async def test_a_bounded_number_of_requests_is_delivered_again_after_the_activation() -> None:
    bench, paths, client, state = await _carried()
    requests = [_request(state, message_id) for message_id in range(REQUESTS_MAX + 1)]

    heard = [bench.installer.kernel_only.hear(request) for request in (requests[0], *requests)]
    await bench.keeper.deferred.import_clients([ImportDeferred(client=client)])

    assert heard == [client, None, *[client] * (REQUESTS_MAX - 1), None]
    assert paths.redelivered == requests[:REQUESTS_MAX]
    assert bench.kernel.calls.index("activate") < bench.kernel.calls.index("redeliver")


async def test_failed_import_keeps_the_client_blocked_until_one_succeeds() -> None:
    bench, _, client, state = await _carried()
    bench.ike.refuses.add("import")
    assert await bench.keeper.deferred.import_clients([ImportDeferred(client=client)]) == ()
    await bench.backends.unblock([client])
    assert await bench.kernel.blocked_traffic()

    bench.ike.refuses.clear()
    answers = await bench.keeper.deferred.import_clients([ImportDeferred(client=client)])
    bench.kernel.send_traffic()

    assert answers == (ClientImported(client=client),)
    assert not await bench.kernel.blocked_traffic()
    _assert_numbers_rise(bench, state)


async def test_client_is_given_up_after_repeated_failures() -> None:
    bench, _, client, state = await _carried()
    bench.ike.refuses.add("import")

    answers = [
        await bench.keeper.deferred.import_clients([ImportDeferred(client=client)])
        for _ in range(FAILURES_MAX)
    ]

    assert [type(answer) for each in answers for answer in each] == [ClientNotImported]
    assert answers[-1]
    assert not await bench.kernel.sas_of(sa_ids(state))


async def test_virtual_ip_is_reserved_until_the_import(monkeypatch: pytest.MonkeyPatch) -> None:
    bench, _, client, state = await _carried()
    kept: list[Sequence[object]] = []

    async def keep(addresses: Sequence[object]) -> None:
        kept.append(addresses)

    monkeypatch.setattr(bench.ike, "keep_addresses", keep, raising=False)
    await bench.keeper.keep_addresses(KeepAddresses(addresses=()))
    await bench.keeper.deferred.import_clients([ImportDeferred(client=client)])
    await bench.keeper.keep_addresses(KeepAddresses(addresses=()))

    assert kept[0]
    assert kept == [state.ike_sa.virtual_addresses, ()]


async def test_daemon_imports_clients_in_the_background(autojump_clock: trio.abc.Clock) -> None:
    bench = Bench()
    bench.installer.kernel_only.paths = _Paths(bench)
    clients = dict(map(bench.client, range(1, 21)))
    answers: list[Input] = []

    async def take(answer: Input) -> None:
        answers.extend(answer.inputs if isinstance(answer, GatheredInputs) else [answer])

    installer = Installer(
        clients=bench.installer,
        keeper=bench.keeper,
        checker=ClientChecker(bench.backends),
        numbers=SequenceNumberFence(bench.backends, report=print),
        answer=take,
        ike_daemon_seen=trio.Event(),
        report=print,
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(installer.run)
        for client, state in clients.items():
            installer.submit(install_of(client, state))
            installer.submit(activate_of(client, state))
        await installer.idle()
        assert installer.kernel_only() == len(clients)
        await installer.finish_imports()
        await trio.sleep(1)
        nursery.cancel_scope.cancel()

    assert {answer.client for answer in answers if isinstance(answer, ClientImported)} == set(clients)


def test_merged_adoptions_remember_which_records_have_no_keys() -> None:
    first, second = map(Bench().client, (1, 2))
    early = AdoptClients(clients=(first,), without_keys=(first[0],))

    merged = early.merged_with(AdoptClients(clients=(second,)))

    assert merged == AdoptClients(clients=(first, second), without_keys=(first[0],))


async def test_an_imported_client_is_restored_only_in_a_later_ike_daemon() -> None:
    bench, _, client, state = await _carried()
    restore = [RestoreClient(client=client, epoch=EPOCH, state=state)]
    await bench.keeper.deferred.import_clients([ImportDeferred(client=client)])

    assert await bench.keeper.restore(restore) == ()
    assert bench.kernel.calls.count("import") == 1

    bench.ike.restart()
    bench.backends.ike_daemon_restarted()
    assert await bench.keeper.restore(restore) == (ClientRestored(client=client, epoch=EPOCH),)
    assert bench.kernel.calls.count("import") == 2
