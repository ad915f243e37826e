"""Pools of charon's HA plugin, in a stock charon: what it leases, and what it was told to keep."""

import re
from collections.abc import AsyncIterator
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest
import trio

from gossipsa.backends.ike_daemon import ActivateIkeSa
from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.pools import address_pools
from gossipsa.cli.setup.plan.charon_plan import HA, Wanted, settings_text
from gossipsa.cli.setup.plan.pool_plan import fallback_settings
from gossipsa.identifiers import ClientId
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.real_charon import (
    POOL,
    RealCharon,
    address_in,
    begin_to_connect,
    connect,
    eventually,
    first_message,
    needs_charon,
)
from tests.backends.strongswan.test_real_charon import Follower, beside, client, copies, namespace

__all__ = ["client", "namespace"]
pytestmark = needs_charon

FIRST, SECOND = map(IPv4Address, real_charon.LEASES[:2])


@pytest.fixture
async def gateway(namespace: None, tmp_path: Path) -> AsyncIterator[RealCharon]:
    charon = real_charon.gateway(tmp_path / "gateway", pool="marks")
    try:
        await charon.start()
        yield charon
    finally:
        await charon.kill()


async def lease(client: RealCharon, follower: Follower, number: int) -> tuple[ClientId, IPv4Address]:
    """Connects a client, and returns what it got."""
    known = set(follower.states)
    await connect(client, number)
    await follower.until(
        lambda: any(
            state.ike_sa.virtual_addresses for name, state in follower.states.items() if name not in known
        )
    )
    (name,) = set(follower.states) - known
    (address,) = follower.states[name].ike_sa.virtual_addresses
    assert isinstance(address, IPv4Address)
    return name, address


async def test_pool_leases_nothing_before_it_is_told_what_to_keep(
    gateway: RealCharon, client: RealCharon
) -> None:
    async with beside(gateway, address_pools=(IPv4Network(POOL),)) as follower:
        with pytest.raises(CharonRefusedError):
            await connect(client, 0)
        await follower.charon.keep_addresses([FIRST, IPv4Address("10.1.1.1")])
        assert (await lease(client, follower, 1))[1] == SECOND


async def test_address_of_a_client_that_left_is_free_again_after_a_while(
    gateway: RealCharon, client: RealCharon, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with beside(gateway, address_pools=(IPv4Network(POOL),)) as follower:
        charon = follower.charon
        await charon.keep_addresses([])
        name, address = await lease(client, follower, 0)
        assert address == FIRST
        await charon.forget_clients([name])
        await charon.keep_addresses([])
        del follower.states[name]
        stays, address = await lease(client, follower, 1)
        assert address == SECOND

        monkeypatch.setattr(address_pools, "KEPT_S", 0.0)
        await charon.keep_addresses([SECOND])
        assert (await lease(client, follower, 2))[1] == FIRST
        # That of a client which charon has is never freed.
        assert stays in follower.states
        await charon.keep_addresses([])
        assert f"released address {SECOND}" not in gateway.log


async def test_whole_pool_opens_without_gossipsa_and_keeps_its_first_and_last_address(
    gateway: RealCharon, client: RealCharon
) -> None:
    """With the settings of `gossipsa init`, except for a shorter delay and a pool of six addresses."""
    wanted = [
        *fallback_settings(),
        Wanted(f"{HA}.heartbeat_timeout", "1", ""),
        Wanted(f"{HA}.pools.marks", "10.254.0.0/29", ""),
    ]
    await gateway.kill()
    gateway.ha += "\n" + settings_text(each._replace(name=each.name.split(".", 2)[2]) for each in wanted)
    await gateway.start()
    await eventually(lambda: has_logged(gateway, "HA segment 16 activated"))
    for number in range(7):
        # The client cannot install every address in the test's namespace; only the lease matters.
        with suppress(CharonRefusedError):
            await connect(client, number)
    leased = re.findall(r"acquired address (\S+) from HA pool", gateway.log)
    assert leased == [f"10.254.0.{number}" for number in range(1, 7)]


async def has_logged(charon: RealCharon, text: str) -> bool:
    await trio.lowlevel.checkpoint()
    return text in charon.log


async def test_pool_stays_closed_until_its_connection_is_loaded(
    gateway: RealCharon, client: RealCharon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """swanctl and starter load connections one by one, and a pool is marked through its connection."""
    monkeypatch.setenv("STRONGSWAN_CONF", str(gateway.directory / "strongswan.conf"))
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    (tmp_path / "swanctl.conf").write_text("connections { rw { pools = marks } }")
    await gateway.request("unload-conn", {"name": "rw"})
    await gateway.request("load-conn", {"site": {"remote_addrs": ["10.255.9.9"]}})
    pools = (IPv4Network(POOL),)
    async with beside(gateway, address_pools=pools, connections_wait_ms=60_000) as follower:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follower.charon.keep_addresses, [FIRST])
            await trio.sleep(0.4)
            assert "HA segment" not in gateway.log
            await gateway.request(*gateway.loads[-1])
        assert (await lease(client, follower, 0))[1] == SECOND


async def test_connection_that_is_loaded_later_gets_the_reservations(gateway: RealCharon) -> None:
    await gateway.request("unload-conn", {"name": "rw"})
    await gateway.request("load-conn", {"site": {"remote_addrs": ["10.255.9.9"]}})
    async with beside(gateway, address_pools=(IPv4Network(POOL),)) as follower:
        await follower.charon.keep_addresses([FIRST])
        await gateway.request(*gateway.loads[-1])
        await eventually(lambda: has_logged(gateway, f"reserved address {FIRST}"))


async def test_restarted_charon_gets_the_reservations_before_a_takeover_opens_a_segment(
    gateway: RealCharon, client: RealCharon
) -> None:
    elsewhere = IPv4Address("10.254.0.15")
    async with beside(gateway, address_pools=(IPv4Network(POOL),)) as follower:
        await follower.charon.keep_addresses([elsewhere])
        name, _ = await lease(client, follower, 0)
        await follower.until(lambda: bool(follower.states[name].children))
        (copy,) = copies(follower.states[name], 1)
        events = len(follower.daemon_events)
        await gateway.kill()
        gateway.directory.joinpath("charon.log").unlink()
        await gateway.start()
        await follower.until(lambda: len(follower.daemon_events) >= events + 2)
        assert await follower.charon.import_clients([copy]) == (None,)
        activation = ActivateIkeSa(client=copy.client, message_id_initiator=1)
        assert await follower.charon.activate_clients([activation]) == (None,)
        await eventually(lambda: has_logged(gateway, "activated, now active"))
        assert f"reserved address {elsewhere}" in gateway.log.partition("activated, now active")[0]


async def test_client_that_never_finishes_connecting_neither_crashes_charon_nor_keeps_the_pool_closed(
    gateway: RealCharon, client: RealCharon, monkeypatch: pytest.MonkeyPatch
) -> None:
    """strongSwan 6.0.1 crashes if a segment is activated while an IKE_SA in it is half-open."""
    await begin_to_connect(await first_message(client), [address_in(5)])
    await eventually(lambda: has_logged(gateway, "generating IKE_SA_INIT response"))
    async with beside(gateway, address_pools=(IPv4Network(POOL),)) as follower:
        await follower.charon.adopt_clients([])
        await follower.charon.keep_addresses([])
        monkeypatch.setattr(address_pools, "HALF_OPEN_WAIT_S", 0.0)
        await eventually(lambda: has_logged(gateway, "HA segment 5 activated"))
        assert (await lease(client, follower, 0))[1] == FIRST
