"""Pools of charon's HA plugin, in a stock charon: what it leases, and what it was told to keep."""

from __future__ import annotations

from collections.abc import AsyncIterator
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from gossipsa.identifiers import ClientId
from gossipsa.strongswan import address_pools
from gossipsa.strongswan.errors import CharonRefusedError
from tests.strongswan import real_charon
from tests.strongswan.real_charon import POOL, RealCharon, connect, needs_charon
from tests.strongswan.test_real_charon import Follower, beside, client, namespace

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
