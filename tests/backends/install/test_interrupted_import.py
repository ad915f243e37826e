"""Sequence numbers stay unique if gossipsa dies, or does something else, while SAs still count from zero."""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager

import msgspec
import pytest

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.install.client_parts import blocks_of
from gossipsa.backends.kernel.memory_sad import Operation
from gossipsa.core.model.effects import AdoptClients, RestoreClient, UnblockClient
from gossipsa.core.model.inputs import ClientsAdopted
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from tests.daemon.recorders import EPOCH, FIRST, Bench, activate_of, install_of, make_client

_STEPS = ["set_packet_limits", "set_numbers"]
"""The kernel calls before which imported SAs count from zero."""


class _KilledError(Exception):
    """Ends a procedure without any cleanup in the kernel, like SIGKILL."""


@contextmanager
def _before(bench: Bench, step: str, action: Callable[[], Awaitable[object]]) -> Iterator[None]:
    call = getattr(bench.kernel, step)

    async def preceded(items: Sequence[object]) -> object:
        await action()
        return await call(items)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(bench.kernel, step, preceded)
        yield


@contextmanager
def _killed_before(bench: Bench, step: str) -> Iterator[None]:
    async def kill() -> None:
        raise _KilledError

    with _before(bench, step, kill), pytest.raises(_KilledError):
        yield


async def _adopted(bench: Bench, *clients: tuple[ClientId, ClientState]) -> tuple[ClientId, ...]:
    (answer,) = await bench.keeper.adopt(AdoptClients(clients=clients))
    bench.kernel.send_traffic()
    assert isinstance(answer, ClientsAdopted)
    assert {*answer.clients, *answer.absent} == {client for client, _ in clients}
    return answer.clients


def _with_same_traffic(state: ClientState) -> tuple[ClientId, ClientState]:
    """Return a second connection of the same peer, which shares the first one's block."""
    (child,) = state.children
    other = msgspec.structs.replace(child, inbound_spi=1000, outbound_spi=1001)
    return make_client(2)[0], msgspec.structs.replace(state, children=(other,))


@pytest.mark.parametrize("step", _STEPS)
async def test_interrupted_takeover_is_not_adopted(step: str) -> None:
    bench = Bench()
    client, state = bench.client(1)
    with _killed_before(bench, step):
        await bench.installer.install([install_of(client, state)])

    assert await _adopted(Bench(bench.kernel), (client, state)) == ()
    assert bench.escaped(state) == []
    assert bench.sad.sas() == ()


@pytest.mark.parametrize("step", _STEPS)
async def test_interrupted_restore_is_not_adopted(step: str) -> None:
    bench = Bench()
    client, state = bench.client(1)
    await bench.ike.offer(client, state)
    bench.ike.restart()
    with _killed_before(bench, step):
        await bench.keeper.restore([RestoreClient(client=client, epoch=EPOCH, state=state)])
    sent = list(bench.escaped(state))

    assert await _adopted(Bench(bench.kernel), (client, state)) == ()
    assert bench.escaped(state) == sent


async def test_client_that_has_sent_nothing_is_adopted_beside_an_interrupted_import() -> None:
    bench = Bench()
    idle, interrupted = make_client(1), make_client(2)
    await bench.ike.offer(*idle)
    with _killed_before(bench, "set_numbers"):
        await bench.installer.install([install_of(*interrupted)])

    assert await _adopted(Bench(bench.kernel), idle, interrupted) == (idle[0],)
    assert bench.outbound(idle[1]).sent == 0


@pytest.mark.parametrize("is_deletable", [True, False])
async def test_adoption_does_not_unblock_an_interrupted_import_by_a_shared_block(is_deletable: bool) -> None:
    bench = Bench()
    client, state = bench.client(1)
    await bench.installer.install([install_of(client, state)])
    await bench.activate(activate_of(client, state))
    second = _with_same_traffic(state)
    with _killed_before(bench, "set_numbers"):
        await bench.installer.install([msgspec.structs.replace(install_of(*second), is_beside=True)])
    if not is_deletable:
        bench.sad.refuse_next(Operation.DELETE_SAS, errno.EINVAL)

    assert await _adopted(Bench(bench.kernel), (client, state), second) == (client,)
    assert min(bench.escaped(state)) == FIRST


async def test_only_a_numbered_and_unblocked_client_may_be_activated_by_adoption() -> None:
    bench = Bench()
    unblocked, blocked, unnumbered = map(make_client, (1, 2, 3))
    await bench.installer.install([install_of(*unblocked), install_of(*blocked)])
    await bench.installer.let_through([activate_of(*unblocked)])
    await bench.ike.import_clients([ImportClient(client=unnumbered[0], state=unnumbered[1])])
    restarted = Bench(bench.kernel)

    async def hold_if_carrying(clients: Sequence[ImportClient]) -> tuple[ClientId, ...]:
        return tuple(each.client for each in clients if each.carries_traffic)

    restarted.ike.adopt_clients = hold_if_carrying  # type: ignore[method-assign]
    assert await _adopted(restarted, unblocked, blocked, unnumbered) == (unblocked[0],)


async def test_late_adoption_leaves_a_takeover_in_progress_alone() -> None:
    bench = Bench()
    client, state = bench.client(1)

    with _before(bench, "set_numbers", lambda: _adopted(bench, (client, state))):
        await bench.installer.install([install_of(client, state)])
    await _adopted(bench, (client, state))
    assert bench.escaped(state) == []

    await bench.activate(activate_of(client, state))
    assert bench.escaped(state)[0] == FIRST


async def test_restore_keeps_its_block_when_a_client_that_shares_it_is_unblocked() -> None:
    bench = Bench()
    client, state = bench.client(1)
    await bench.installer.install([install_of(client, state)])
    await bench.activate(activate_of(client, state))
    other, other_state = _with_same_traffic(state)
    bench.backends.serve(other, other_state)
    await bench.backends.block(blocks_of({other: other_state})[0])
    bench.ike.restart()
    unblock = [UnblockClient(client=other, state=other_state)]

    with _before(bench, "set_numbers", lambda: bench.installer.unblock(unblock)):
        await bench.keeper.restore([RestoreClient(client=client, epoch=EPOCH, state=state)])

    assert min(bench.escaped(state)) == FIRST
    assert bench.backends.blocks_held() == 0


async def test_failed_import_keeps_a_shared_block_until_its_sas_are_deleted() -> None:
    bench = Bench()
    client, state = bench.client(1)
    other, other_state = _with_same_traffic(state)
    bench.backends.serve(other, other_state)
    bench.sad.refuse_next(Operation.SET_PACKET_LIMITS, errno.EINVAL)
    unblock = [UnblockClient(client=other, state=other_state)]

    with _before(bench, "delete_sas", lambda: bench.installer.unblock(unblock)):
        await bench.installer.install([msgspec.structs.replace(install_of(client, state), is_beside=True)])

    assert bench.escaped(state) == []
    assert bench.backends.blocks_held() == 0
