"""A client's encoded messages on a real kernel: their order, their numbers, and clashes with live clients."""

import os

import pytest
from msgspec.structs import replace

from gossipsa.backends.kernel.buffers import Blueprint, ChildSettings, UndoneError
from gossipsa.backends.kernel.data_paths import NotInstalledError
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.reconciler.client_parts import client_routes, sa_ids
from gossipsa.backends.reconciler.leftovers import Leftovers
from gossipsa.backends.reconciler.numbers import KeyHistory
from gossipsa.backends.reconciler.scopes import Scopes
from gossipsa.cli.demo.client_states import invent_client
from gossipsa.errors import CallerError
from gossipsa.identifiers import Endpoint
from tests.backends.kernel.rigs import XfrmRig, run
from tests.backends.kernel.samples import CLIENT, GATEWAY, INNER, gcm_sa, selector
from tests.daemon.recorders import FIRST, LAST, numbers_of


def client_at(address):
    ends = {"client": Endpoint(CLIENT, 4500), "gateway": Endpoint(GATEWAY, 4500)}
    _, state = invent_client(index=0, **ends, draw=os.urandom)
    child = replace(state.children[0], remote_selectors=(selector(str(address)),))
    return replace(state, ike_sas=(replace(state.ike_sa, virtual_addresses=(address,)),), children=(child,))


STATE = client_at(INNER)
SITE = replace(STATE, ike_sas=(replace(STATE.ike_sa, virtual_addresses=()),))
OUTBOUND, INBOUND = sa_ids(STATE)


async def encoded(rig: XfrmRig, state=STATE, **settings):
    path = KeyHistory().take(state, numbers_of(state))
    blueprint = Blueprint(path, (ChildSettings(**settings),), client_routes(state))
    return (await rig.kernel.buffers.encode([blueprint]))[0]


def host_state() -> str:
    return run("ip xfrm state; ip xfrm policy; ip route")


@pytest.fixture
async def rig(real_rig: XfrmRig):
    yield real_rig
    run("ip route flush proto 118")


@pytest.mark.parametrize("state", [STATE, SITE], ids=["road warrior", "site"])
async def test_host_is_safe_after_each_write(rig: XfrmRig, monkeypatch, state) -> None:
    execute, kernel, numbers = RequestSocket.execute, rig.kernel, []

    async def watched(socket, messages):
        refusals = await execute(socket, messages)
        number, sas = await rig.send(), await kernel.sas()
        numbers.extend(filter(None, [number]))
        is_routed = bool(run(f"ip route list {INNER}"))
        assert number or not is_routed, "the route attracts traffic that is not encrypted"
        assert is_routed or INBOUND not in [sa.id for sa in sas], "replies have no route"
        assert run("ip -o xfrm state").count("\n") == len(sas), "a larval SA"
        found = Leftovers(Scopes(None), sas, await kernel.buffers.own_traffic())
        assert len(found.ids) == len(sas), "the next instance would miss an SA"
        return refusals

    before = host_state()
    buffer = await encoded(rig, state)
    assert host_state() == before
    with monkeypatch.context() as patch:
        patch.setattr(RequestSocket, "execute", watched)
        assert await kernel.buffers.send([buffer]) == (None,)
    assert numbers[:3] == [FIRST, FIRST + 1, FIRST + 2]
    assert (await kernel.sas_of([OUTBOUND]))[0].packet_limit == LAST
    await kernel.delete_sas([OUTBOUND, INBOUND])
    with pytest.raises(CallerError, match="sent before"):
        await kernel.buffers.send([buffer])


@pytest.mark.parametrize(("bitmap", "expected"), [((5, 9), (5, 9)), ((5,), (2**32 - 1,) * 2)])
async def test_replay_window_is_the_patched_one(rig: XfrmRig, bitmap, expected) -> None:
    buffer = await encoded(rig, window_packets=64)
    buffer.set_window(INBOUND.spi, 2**32 + 70, bitmap)
    await rig.kernel.buffers.send([buffer])
    (sa,) = await rig.kernel.sas_of([INBOUND])
    assert (sa.sent, sa.received, sa.window_bitmap) == (0, 2**32 + 70, expected)


@pytest.mark.parametrize(
    ("clash", "error"),
    [
        (f"src {INNER} dst 0.0.0.0/0 dir fwd", NotInstalledError),
        (f"src 0.0.0.0/0 dst {INNER} dir out", UndoneError),
        (gcm_sa(OUTBOUND.spi), UndoneError),
        (gcm_sa(INBOUND.spi, GATEWAY, CLIENT), UndoneError),
    ],
)
async def test_clash_after_the_encoding_changes_nothing(rig: XfrmRig, clash, error) -> None:
    first, second, other = [await encoded(rig, each) for each in (STATE, STATE, client_at(INNER + 1))]
    if isinstance(clash, str):
        run(f"ip xfrm policy add {clash}")
    else:
        await rig.kernel.add_sas([clash])
    before = host_state()
    assert list(map(type, await rig.kernel.buffers.send([first]))) == [error]
    assert host_state() == before
    assert list(map(type, await rig.kernel.buffers.send([second, other]))) == [error, type(None)]


async def test_route_is_encoded_again_if_its_next_hop_is_gone(rig: XfrmRig) -> None:
    run(f"ip link add gone up type veth; ip route add {CLIENT} dev gone")
    buffer = await encoded(rig)
    run("ip link delete gone")
    assert await rig.kernel.buffers.send([buffer]) == (None,)
    assert await rig.kernel.routes() == (INNER,)
    assert await rig.send() == FIRST


async def test_site_gets_no_route_to_a_network_that_the_host_has_joined_since(rig: XfrmRig) -> None:
    buffer = await encoded(rig, SITE)
    run(f"ip link add joined up type veth; ip address add {INNER + 1}/24 dev joined")
    try:
        before = host_state()
        assert list(map(type, await rig.kernel.buffers.send([buffer]))) == [UndoneError]
        assert host_state() == before
        assert await encoded(rig, SITE) is None
    finally:
        run("ip link delete joined")


async def test_policies_are_deleted_by_their_messages(rig: XfrmRig) -> None:
    before, buffer = run("ip xfrm policy"), await encoded(rig)
    await rig.kernel.buffers.send([buffer])
    await rig.kernel.delete_sas([OUTBOUND, INBOUND])
    await rig.kernel.delete_routes([INNER])
    assert run("ip xfrm policy") != before
    for _ in range(2):
        assert await rig.kernel.buffers.delete_policies([buffer]) == (None,)
        assert run("ip xfrm policy") == before
