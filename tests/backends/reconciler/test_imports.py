"""Clients that bypass the IKE daemon: their traffic, and their later import."""

from collections.abc import Sequence

import pytest

from gossipsa.backends.kernel.backend import (
    IkeDatagram,
)
from gossipsa.backends.reconciler.imports import FAILURES_MAX
from gossipsa.backends.reconciler.requests import REQUESTS_MAX
from gossipsa.core.model.effects import (
    AdoptClients,
    KeepAddresses,
    UnblockClient,
)
from gossipsa.core.model.inputs import (
    ClientActivated,
    ClientImported,
    ClientNotImported,
    ClientRestored,
)
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from tests.backends.reconciler.bench import Bench, restore_of
from tests.daemon.recorders import (
    EPOCH,
    FIRST,
    LAST,
    activate_of,
    install_of,
    make_client,
)


async def _carried(bench: Bench) -> tuple[ClientId, ClientState]:
    await bench.start(is_direct=True)
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    answers = await bench.do(activate_of(client, state))
    assert answers == (ClientActivated(client=client, epoch=EPOCH, is_kernel_only=True),)
    return client, state


def _request(state: ClientState, message_id: int) -> IkeDatagram:
    ike_sa = state.ike_sa
    header = bytes([46, 0x20, 37, 0x08]) + message_id.to_bytes(4, "big") + (28).to_bytes(4, "big")
    return IkeDatagram(ike_sa.remote, ike_sa.local, ike_sa.spis.initiator + ike_sa.spis.responder + header)


def _assert_numbers_rise(bench: Bench, state: ClientState) -> None:
    numbers = bench.escaped(state)
    assert numbers[0] == FIRST
    assert list(numbers) == sorted(set(numbers))


async def test_traffic_flows_before_the_import_and_continues_above_its_numbers(
    bench: Bench, autojump_clock
) -> None:
    client, state = await _carried(bench)
    bench.kernel.send_traffic()
    before = len(bench.escaped(state))
    assert "import" not in bench.kernel.calls

    answers = await bench.wait(1)
    bench.kernel.send_traffic()

    assert answers == (ClientImported(client=client),)
    assert len(bench.escaped(state)) > before > 0
    _assert_numbers_rise(bench, state)
    assert bench.outbound(state).packet_limit == LAST
    assert not bench.reconciler.kernel_only()


async def test_a_bounded_number_of_requests_is_delivered_again_after_the_activation(
    bench: Bench, autojump_clock
) -> None:
    client, state = await _carried(bench)
    requests = [_request(state, message_id) for message_id in range(REQUESTS_MAX + 1)]

    for request in (requests[0], *requests):
        bench.reconciler.hear(request)
    assert await bench.wait(0.01) == (ClientImported(client=client),)

    assert bench.paths.redelivered == requests[:REQUESTS_MAX]
    assert bench.kernel.calls.index("activate") < bench.kernel.calls.index("redeliver")


async def test_request_between_commit_and_activation_is_delivered_again(bench: Bench, autojump_clock) -> None:
    await bench.start(is_direct=True)
    bench.paths.covers = lambda *_: False
    client, state = bench.client(1)
    await bench.do(install_of(client, state))
    bench.reconciler.hear(_request(state, 1))
    activate, request = bench.ike.activate_clients, _request(state, 2)

    async def activate_late(clients):
        bench.reconciler.hear(request)
        return await activate(clients)

    bench.ike.activate_clients = activate_late
    await bench.do(activate_of(client, state))
    assert bench.paths.redelivered == [request]


async def test_failed_import_keeps_the_client_blocked_until_one_succeeds(
    bench: Bench, autojump_clock
) -> None:
    client, state = await _carried(bench)
    bench.ike.refuses.add("import")
    assert await bench.wait(0.3) == ()
    await bench.do(UnblockClient(client, state))
    assert await bench.kernel.blocked_traffic()

    bench.ike.refuses.clear()
    answers = await bench.wait(1)
    bench.kernel.send_traffic()

    assert answers == (ClientImported(client=client),)
    assert not await bench.kernel.blocked_traffic()
    _assert_numbers_rise(bench, state)


async def test_virtual_ip_is_reserved_until_the_import(
    bench: Bench, autojump_clock, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, state = await _carried(bench)
    kept: list[Sequence[object]] = []

    async def keep(addresses: Sequence[object]) -> None:
        kept.append(addresses)

    monkeypatch.setattr(bench.ike, "keep_addresses", keep, raising=False)
    await bench.do(KeepAddresses(addresses=()))
    await bench.wait(1)
    await bench.do(KeepAddresses(addresses=()))

    assert kept[0]
    assert kept == [state.ike_sa.virtual_addresses, ()]


def test_merged_adoptions_remember_which_records_have_no_keys() -> None:
    first, second = map(make_client, (1, 2))
    early = AdoptClients(clients=(first,), without_keys=(first[0],))

    merged = early.merged_with(AdoptClients(clients=(second,)))

    assert merged == AdoptClients(clients=(first, second), without_keys=(first[0],))


async def test_an_imported_client_is_restored_only_in_a_later_ike_daemon(
    bench: Bench, autojump_clock
) -> None:
    client, state = await _carried(bench)
    restore = restore_of(client, state)
    await bench.wait(1)

    assert await bench.do(restore) == ()
    assert bench.kernel.calls.count("import") == 1

    bench.restart_ike()
    assert await bench.do(restore) == (ClientRestored(client=client, epoch=EPOCH),)
    assert bench.kernel.calls.count("import") == 2


async def test_client_is_given_up_after_repeated_failures(bench: Bench, autojump_clock) -> None:
    await _carried(bench)
    bench.ike.refuses.add("import")

    assert [*map(type, await bench.wait(60))] == [ClientNotImported]
    assert bench.kernel.calls.count("import") == FAILURES_MAX
    assert bench.sad.sas() == ()


async def test_clients_are_imported_in_the_background(bench: Bench, autojump_clock) -> None:
    await bench.start(is_direct=True)
    clients = dict(map(make_client, range(1, 21)))
    await bench.do(*(make(*client) for client in clients.items() for make in (install_of, activate_of)))
    assert bench.reconciler.kernel_only() == len(clients)

    await bench.reconciler.finish_imports()
    await bench.reconciler.idle()

    assert {answer.client for answer in bench.answers if isinstance(answer, ClientImported)} == set(clients)
