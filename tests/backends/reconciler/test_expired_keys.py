"""An expired key does not enter the kernel's inbound SA, or leaves it, and no later step brings it back."""

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.sa_keys import sa_keys
from gossipsa.backends.reconciler.client_parts import inbound_id
from gossipsa.core.model.effects import DiscardKey
from gossipsa.core.model.inputs import ClientImported
from tests.backends.reconciler.bench import Bench, restore_of
from tests.backends.reconciler.test_arming import arm_of, forward_of
from tests.daemon.recorders import activate_of, install_of, numbers_of


def discard_of(client, state) -> DiscardKey:
    return DiscardKey(client, state, replace(state.children[0], nonce_i=bytes(32)))


def is_unused(bench: Bench, state) -> bool:
    return bool(bench.sad.find_decoys(sa_keys(state)[:1])) and not bench.has_traffic(state)


@pytest.mark.parametrize("is_direct", [False, True])
async def test_expired_key_is_neither_installed_nor_restored(bench: Bench, autojump_clock, is_direct):
    await bench.start(is_direct=is_direct)
    client, state = bench.client(1)
    numbers = tuple(replace(each, sent=each.packet_limit, has_expired=True) for each in numbers_of(state))
    await bench.do(replace(install_of(client, state), numbers=numbers))
    assert is_unused(bench, state)
    await bench.do(replace(activate_of(client, state), stays_blocked=True))
    bench.restart_ike()
    await bench.do(restore_of(client, state))
    await bench.wait(10)
    assert is_unused(bench, state)
    assert (bench.used(state), bench.events) == ([], [])


@pytest.mark.parametrize("how", ["imported", "direct", "armed"])
async def test_key_that_expires_before_the_commit_is_discarded(bench: Bench, autojump_clock, how):
    await bench.start(is_direct=how == "direct", arms=how == "armed")
    client, state = bench.client(1)
    for effect in (arm_of(client, state), forward_of(client)) if how == "armed" else ():
        await bench.do(effect)
    await bench.do(*(() if how == "armed" else (install_of(client, state),)))
    assert not bench.sad.find_decoys(sa_keys(state))
    await bench.do(discard_of(client, state))
    used = bench.used(state)
    await bench.wait(5)
    assert is_unused(bench, state)
    await bench.do(replace(activate_of(client, state), stays_blocked=True))
    await bench.wait(60)
    assert (ClientImported(client=client) in bench.answers) == (how != "imported")
    assert is_unused(bench, state)
    assert (bench.used(state), bench.events) == (used, [])


@pytest.mark.parametrize("is_gone", [False, True])
async def test_served_key_is_discarded_unless_its_sa_is_gone(bench: Bench, autojump_clock, is_gone):
    client, state = await bench.taken_over()
    bench.sad.delete_sas([inbound_id(state, state.children[0])] * is_gone)
    await bench.do(discard_of(client, state))
    assert not bench.has_traffic(state)
    assert is_unused(bench, state) != is_gone
    assert not bench.events
