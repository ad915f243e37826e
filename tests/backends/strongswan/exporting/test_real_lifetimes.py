"""A real charon's events and listings yield the deadlines of each SA."""

# ruff: noqa: F811 - fixtures

import time

import pytest

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.strongswan.exporting.lifetimes import spis_in
from gossipsa.core.model.dates import spi_of
from tests.backends.strongswan.real_charon import connect, needs_charon
from tests.backends.strongswan.test_real_charon import (  # noqa: F401 - fixtures
    beside,
    client,
    gateway,
    held_socket,
    namespace,
)

pytestmark = needs_charon


async def assert_deadlines(follower, name):
    def listed():
        report = follower.charon.follower.table.report(name)
        return {each.spi: each for each in report.lifetimes if each.spi in spis_in(follower.states[name])}

    await follower.until(
        lambda: name in follower.states and len(listed()) == len(spis_in(follower.state)) == 2
    )
    ike, child = listed()[spi_of(follower.state.ike_sa)], listed()[follower.state.children[0].outbound_spi]
    assert (ike.rekey_s, ike.hard_s) == (pytest.approx(700, abs=1), 0)
    assert (child.rekey_s, child.hard_s) == pytest.approx((500, 600), abs=1)
    assert 0 <= time.monotonic_ns() - ike.at_ns < 60 * 10**9


async def test_deadlines_after_login_rekeys_and_restart(gateway, client):
    connection, held = gateway.loads[-1][1]["rw"], held_socket()
    connection |= {"rekey_time": "700", "rand_time": "0"}
    for child in connection["children"].values():
        child |= {"rekey_time": "500", "life_time": "600", "rand_time": "0"}
    await gateway.start()
    async with beside(gateway, inherited=held.dup()) as follower:
        await connect(client, 0)
        name, _ = await follower.only_client()
        await assert_deadlines(follower, name)
        for rekey in (
            lambda: client.rekey_ike_sa("c0"),
            lambda: follower.charon.rekey_child(name, follower.state.children[0]),
            lambda: follower.charon.rekey_ike_sa(name),
        ):
            before = spis_in(follower.state)
            await rekey()
            await follower.until(
                lambda old=before: (
                    len(spis_in(follower.state) - old) == len(old - spis_in(follower.state)) == 1
                )
            )
            await assert_deadlines(follower, name)
        recalled = ImportClient(client=name, state=follower.state)
    async with beside(gateway, inherited=held) as follower:
        assert await follower.charon.adopt_clients([recalled]) == (name,)
        await assert_deadlines(follower, name)
