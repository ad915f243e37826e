"""The inbound SA that charon keeps after a rekey does not outlive that charon."""

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.client_sas import client_sas
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.backends.reconciler.orders import Changed
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ipsec.security_association import ClientState
from tests.backends.reconciler.bench import Bench, restore_of
from tests.daemon.recorders import remove_of

ELSEWHERE = Endpoint(ip_address("203.0.113.77"), 4500)


async def rekey(bench: Bench, *, is_followed: bool = True) -> tuple[ClientId, ClientState, ClientState]:
    """Return a client with its states before and after a rekey. The old inbound SA is still installed."""
    client, old = await bench.taken_over()
    bench.kernel.destinations.clear()
    new = replace(old, children=(replace(old.children[0], inbound_spi=1000, outbound_spi=1001),))
    bench.sad.add_sas(client_sas(new))
    bench.sad.delete_sas(sa_ids(old)[:1])
    if is_followed:
        await bench.do(Changed(client, new))
    return client, old, new


def at(state: ClientState, **ends: Endpoint) -> ClientState:
    return replace(state, ike_sas=(replace(state.ike_sa, **ends),))


def installed(bench: Bench) -> set:
    return {sa.id for sa in bench.sad.sas()}


@pytest.mark.parametrize("is_followed", [True, False])
@pytest.mark.parametrize("effect", [remove_of, restore_of])
async def test_replaced_sa_is_deleted_after_charons_death(bench, autojump_clock, effect, is_followed):
    client, old, new = await rekey(bench, is_followed=is_followed)
    await bench.reconciler.kernel_sas()
    assert sa_ids(old)[1] in installed(bench)
    bench.restart_ike()
    await bench.do(effect(client, new))
    assert installed(bench) == set(sa_ids(new) if effect is restore_of else ())


@pytest.mark.parametrize("end", ["local", "remote"])
async def test_replaced_sa_is_followed_to_a_new_address(bench, autojump_clock, end):
    client, *states = await rekey(bench)
    old, new = (at(state, **{end: ELSEWHERE}) for state in states)
    bench.sad.delete_sas([*installed(bench)])
    bench.sad.add_sas([client_sas(old)[1], *client_sas(new)])
    await bench.do(Changed(client, new))
    bench.restart_ike()
    await bench.do(remove_of(client, new))
    assert not installed(bench)


@pytest.mark.parametrize("user", ["another peer", "a client behind the same NAT", "the same peer, later"])
async def test_sa_that_reuses_the_spi_stays(bench, autojump_clock, user):
    client, old, new = await rekey(bench)
    bench.sad.delete_sas(sa_ids(old))
    bench.restart_ike()
    if user == "another peer":
        bench.sad.add_sas(client_sas(at(old, remote=ELSEWHERE)))
    elif user == "the same peer, later":
        await bench.reconciler.kernel_sas()
        bench.sad.add_sas(client_sas(old))
    else:
        other, state = bench.client(2)
        state = replace(state, children=(replace(state.children[0], inbound_spi=sa_ids(old)[1].spi),))
        await bench.connect(other, at(state, local=old.ike_sa.local, remote=old.ike_sa.remote))
    await bench.do(remove_of(client, new))
    assert sa_ids(old)[1] in installed(bench)
