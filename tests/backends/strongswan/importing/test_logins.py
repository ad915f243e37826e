"""Activations that meet unfinished logins in a real charon. Only 6.0.1 and later destroy those."""

import os
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.ike_daemon import ActivateIkeSa
from gossipsa.backends.strongswan.importing.activation import Activator
from gossipsa.backends.strongswan.importing.logins import WAIT_S
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.inputs import CapabilitiesChanged
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.initiation.initiator import Initiator
from tests.backends.strongswan.real_charon import (
    GATEWAY_ADDRESS,
    SEGMENT_COUNT,
    address_in,
    begin_to_connect,
    connect,
    eventually,
    first_message,
    needs_charon,
)
from tests.backends.strongswan.test_real_charon import beside, client, copies, gateway, namespace

__all__ = ["client", "gateway", "namespace"]
pytestmark = needs_charon

SEGMENTS = range(1, SEGMENT_COUNT + 1)
EVERYWHERE = [address_in(segment) for segment in SEGMENTS]


async def import_copies(follower, client, number):
    await connect(client, 0)
    _, state = await follower.only_client()
    imported = copies(state, number)
    assert await follower.charon.import_clients(imported) == (None,) * number
    return imported


async def activate(follower, each):
    activation = ActivateIkeSa(client=each.client, message_id_initiator=7)
    assert await follower.charon.activate_clients([activation]) == (None,)


async def states(gateway):
    return [sa.state for sa in await gateway.ike_sas()]


async def until_connecting(gateway, number):
    async def has_them():
        return (await states(gateway)).count("CONNECTING") == number

    await eventually(has_them)


async def send_first(message, source):
    with trio.socket.socket(type=trio.socket.SOCK_DGRAM) as link:
        await link.bind((source, 0))
        await link.sendto(os.urandom(8) + message[8:], (GATEWAY_ADDRESS, 500))


def wire_format(follower):
    return follower.charon.follower.session.wire_formats[-1]


async def test_only_the_logins_of_the_emptiest_segment_are_ended(gateway, client):
    await gateway.start()
    async with beside(gateway) as follower:
        (imported,) = await import_copies(follower, client, 1)
        message = await first_message(client)
        await begin_to_connect(message, EVERYWHERE)
        for address in set(EVERYWHERE) - {address_in(5)}:
            await send_first(message, address)
        await until_connecting(gateway, 31)

        await activate(follower, imported)

        assert (await states(gateway)).count("ESTABLISHED") == 2
        left = {str(sa.remote.address) for sa in await gateway.ike_sas() if sa.state == "CONNECTING"}
        assert set(EVERYWHERE) - left == (
            {address_in(5)} if wire_format(follower).destroys_half_open else set()
        )
        assert ("vici terminate" in gateway.log) == wire_format(follower).crashes_on_half_open
        await send_first(message, address_in(5))
        await until_connecting(gateway, 32 - wire_format(follower).destroys_half_open)


async def test_a_stream_of_slow_logins_delays_only_the_first_of_many_activations(gateway, client):
    await gateway.start()
    async with beside(gateway) as follower:
        imported = await import_copies(follower, client, 6)
        message = await first_message(client)
        await begin_to_connect(message, EVERYWHERE)
        waited_s = 0
        for each in imported:
            for address in EVERYWHERE:
                await send_first(message, address)
            began_s = trio.current_time()
            await activate(follower, each)
            waited_s += trio.current_time() - began_s
        assert waited_s < (len(imported) - 1) * WAIT_S
        assert (await states(gateway)).count("ESTABLISHED") == 7


async def test_a_login_that_begins_just_before_the_flip_is_not_destroyed(gateway, client, monkeypatch):
    flip = Activator._flip

    async def flip_after_a_login(activator, segment, wire_formats):
        await send_first(message, address_in(segment))
        await send_first(message, address_in(segment % SEGMENT_COUNT + 1))
        await until_connecting(gateway, 2 - wire_format(follower).destroys_half_open)
        await flip(activator, segment, wire_formats)

    await gateway.start()
    async with beside(gateway) as follower:
        (imported,) = await import_copies(follower, client, 1)
        message = await first_message(client)
        commands = "".join(f"address add {each} dev lo\n" for each in EVERYWHERE)
        await trio.run_process(["ip", "-batch", "-"], stdin=commands.encode())
        monkeypatch.setattr(Activator, "_flip", flip_after_a_login)
        await activate(follower, imported)
        assert (await states(gateway)).count("ESTABLISHED") == 2
        assert "destroying" not in gateway.log


@pytest.mark.parametrize("is_service_address", [False, True])
async def test_own_attempts_are_ended_rather_than_clients_logins_and_are_restarted(
    gateway, client, tmp_path, monkeypatch, is_service_address
):
    holders = {ip_address(GATEWAY_ADDRESS): "b"} if is_service_address else {}
    tunnel = f"{{ local_addrs = {GATEWAY_ADDRESS}\nchildren {{ net {{ dpd_action = restart }} }} }}"
    (tmp_path / "swanctl.conf").write_text(f"connections {{ one {tunnel} }}")
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    await gateway.start()
    async with beside(gateway) as follower, trio.open_nursery() as nursery:
        (imported,) = await import_copies(follower, client, 1)
        await begin_to_connect(await first_message(client), EVERYWHERE[1:])
        dead_end = f"link add dead type veth\nlink set dead up\nroute add {EVERYWHERE[0]} dev dead\n"
        await trio.run_process(["ip", "-batch", "-"], stdin=dead_end.encode())
        for name in ("one", "two"):
            branch = {
                "remote_addrs": [EVERYWHERE[0]],
                "local_addrs": [GATEWAY_ADDRESS],
                "local": {"id": name},
            }
            await gateway.request(
                "load-conn", {name: branch | {"keyingtries": "0", "children": {"net": {"mode": "tunnel"}}}}
            )
        await follower.until(lambda: "two" in follower.charon.connections())
        core = SimpleNamespace(
            name="b",
            has_settled=True,
            address_holders=lambda: holders,
            owned_records=list,
            copies_at=lambda _: [],
        )
        settings = CharonSettings(vici_path=gateway.vici_path)
        initiator = Initiator(follower.charon, settings, AddressSettings(own=tuple(holders)), core)
        initiator.follow(CapabilitiesChanged())
        # The address arrives first, because its arrival would restart an attempt too.
        await initiator._tick()
        for name in ("one", "two"):
            await gateway.request("initiate", {"ike": name, "child": "net", "timeout": "-1"})
        await until_connecting(gateway, SEGMENT_COUNT + 1)
        before = {sa.unique_id: sa.connection for sa in await gateway.ike_sas()}
        nursery.start_soon(initiator.run)

        await activate(follower, imported)

        await until_connecting(gateway, SEGMENT_COUNT + 1)
        restarted = [sa.connection for sa in await gateway.ike_sas() if sa.unique_id not in before]
        assert sorted(restarted) == (["one", "two"] if wire_format(follower).destroys_half_open else [])
        nursery.cancel_scope.cancel()


async def test_a_resync_leaves_a_segment_with_a_login_for_later(gateway, client):
    await gateway.start()
    async with beside(gateway) as follower:
        await follower.charon.adopt_clients([])
        await begin_to_connect(await first_message(client), [address_in(5)])
        await until_connecting(gateway, 1)
        follower.charon.follower.want_resync()
        left = {5} if wire_format(follower).destroys_half_open else set()
        await follower.until(lambda: follower.charon.follower.resync.due == left)
        assert await states(gateway) == ["CONNECTING"]
