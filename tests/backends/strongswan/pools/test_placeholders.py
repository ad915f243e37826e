"""Placeholder leases in a stock charon."""

import hashlib
import random
import socket
from contextlib import asynccontextmanager
from ipaddress import ip_address

import pytest
import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.pools.placeholders import BATCH, PLACEHOLDER, Placeholders
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.address_request import X25519
from gossipsa.ipsec.security_association import Identity
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.pools.test_address_pools import lease
from tests.backends.strongswan.real_charon import GATEWAY_ADDRESS, connect, eventually, needs_charon
from tests.backends.strongswan.test_real_charon import beside, client, namespace
from tests.daemon.features.leases.memory_pool import MemoryPool

__all__ = ["client", "namespace"]
pytestmark = [needs_charon, pytest.mark.usefixtures("namespace")]
FIRST = ip_address(real_charon.LEASES[0])


@asynccontextmanager
async def gateway(directory, *edits, addresses=(GATEWAY_ADDRESS,)):
    charon = real_charon.gateway(directory / "gateway")
    text = charon._configuration()
    for old, new in edits:
        assert old in text
        text = text.replace(old, new)
    charon._configuration = lambda: text
    try:
        await charon.start()
        async with beside(charon) as follower:
            link = follower.charon.follower
            placeholders = Placeholders(link, [Endpoint(ip_address(each), 4500) for each in addresses])
            placeholders.use(link.session)
            yield charon, follower, placeholders
    finally:
        await charon.kill()


@pytest.mark.parametrize("plugin", ["curve25519", "gmp"])
async def test_leases_stay_and_nothing_else_does(tmp_path, plugin):
    async with gateway(tmp_path, ("curve25519", plugin)) as (charon, follower, placeholders):
        assert await placeholders.take("leases", PLACEHOLDER, version=4, count=2) == [FIRST, FIRST + 1]

        async def is_empty():
            return (await charon.request("stats", {}))["ikesas"]["total"] == "0"

        await eventually(is_empty)
        assert (await charon.request("get-pools", {}))["leases"]["online"] == "2"
        assert list((await charon.request("get-conns", {}))["conns"]) == ["rw"]
        assert not (await charon.request("get-shared", {}))["keys"]
        assert not follower.states


async def test_a_client_gets_the_next_address_while_charon_demands_cookies(tmp_path, client):
    edit = ("dos_protection = no", "cookie_threshold = 1")
    async with gateway(tmp_path, edit) as (charon, follower, placeholders):
        await real_charon.begin_to_connect(await real_charon.first_message(client), ["10.255.2.1"])
        await trio.sleep(0.3)
        await placeholders.take("leases", PLACEHOLDER, version=4, count=2)
        assert "N(COOKIE)" in charon.log
        assert (await lease(client, follower, 0))[1] == FIRST + 2


async def test_the_next_attempt_uses_another_address_of_the_host(tmp_path):
    async with gateway(tmp_path, addresses=("192.0.2.1", GATEWAY_ADDRESS)) as (_, _, placeholders):
        with pytest.raises(CharonRefusedError, match=r"192\.0\.2\.1"):
            await placeholders.take("leases", PLACEHOLDER, version=4, count=1)
        assert await placeholders.take("leases", PLACEHOLDER, version=4, count=1) == [FIRST]


async def test_a_local_user_with_the_operators_key_cannot_use_the_connection(tmp_path, client):
    settings = {
        "local_addrs": [GATEWAY_ADDRESS],
        "proposals": ["aes256-sha256-x25519"],
        "remote": {"auth": "psk", "id": "leases.gossipsa"},
    }
    async with gateway(tmp_path) as (charon, _, placeholders):
        async with placeholders._connection("leases", X25519):
            with pytest.raises(CharonRefusedError):
                await connect(client, 0, settings)
        assert "PPK required" in charon.log
        assert (await charon.request("get-pools", {}))["leases"]["online"] == "0"


async def test_its_radius_session_is_closed(tmp_path):
    statuses = []

    async def account(server):
        while True:
            request, sender = await server.recvfrom(65_535)
            assert len(request) <= 4_096
            statuses.append(request[request.index(b"\x28\x06", 20) + 5])
            head = b"\5" + request[1:2] + b"\0\x14"
            await server.sendto(head + hashlib.md5(head + request[4:20] + b"shared").digest(), sender)

    radius = "plugins {\neap-radius {\naccounting = yes\n"
    radius += "servers { one {\naddress = 127.0.0.1\nsecret = shared\n} }\n}"
    with trio.socket.socket(type=socket.SOCK_DGRAM) as server:
        await server.bind(("127.0.0.1", 1813))
        async with (
            gateway(tmp_path, ("vici ha", "vici ha md5 eap-radius"), ("plugins {", radius)) as (
                charon,
                _,
                placeholders,
            ),
            trio.open_nursery() as serving,
        ):
            serving.start_soon(account, server)
            await charon.request("load-pool", {"six": {"addrs": "fd99::/64", "dns": ["fd00::53"]}})
            taken = await placeholders.take("six", PLACEHOLDER, version=6, count=BATCH)

            async def has_stopped():
                return statuses == [1, 2]

            await eventually(has_stopped)
            serving.cancel_scope.cancel()
    assert taken == [ip_address("fd99::1") + each for each in range(BATCH)]


async def test_charon_leases_as_the_model_does(tmp_path):
    model, choose = MemoryPool(12), random.Random(1)
    async with gateway(tmp_path) as (charon, _, placeholders):
        await charon.request("load-pool", {"range": {"addrs": f"{FIRST}-{FIRST + 11}"}})
        for _ in range(25):
            user, count = Identity(3, b"u%d@example.org" % choose.randrange(3)), choose.randrange(1, 5)
            expected = [FIRST + each for _ in range(count) if (each := model.acquire(user)) is not None]
            assert await placeholders.take("range", user, version=4, count=count) == expected
            for each in choose.sample(range(12), 4):
                model.release(each, user)
                await placeholders.give("range", {user: [FIRST + each]})


async def test_changes_take_effect_although_ha_messages_arrive_late(tmp_path, monkeypatch):
    async with gateway(tmp_path) as (charon, follower, placeholders), trio.open_nursery() as nursery:
        sender, in_order = follower.charon.follower.sender, trio.StrictFIFOLock()
        send_now = sender.send_now

        async def send_late(datagrams):
            async with in_order:
                await trio.sleep(0.2)
                send_now(datagrams)

        async def online():
            await trio.sleep(0.5)
            return (await charon.request("get-pools", {}))["leases"]["online"]

        monkeypatch.setattr(sender, "send_now", lambda datagrams: nursery.start_soon(send_late, datagrams))
        await placeholders.take("leases", PLACEHOLDER, version=4, count=2)
        assert await online() == "2"
        await placeholders.give("leases", {PLACEHOLDER: [FIRST]})
        assert await online() == "1"
        monkeypatch.undo()
