"""A real charon names the networks behind a client."""

# ruff: noqa: F811 - fixtures

from tests.backends.strongswan.exporting.test_agreement import QUIET
from tests.backends.strongswan.real_charon import connect, needs_charon
from tests.backends.strongswan.test_real_charon import beside, client, gateway, namespace  # noqa: F401

pytestmark = needs_charon


async def test_remote_selectors_are_listed_for_the_named_clients(gateway, client):
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0, QUIET)
        name, state = await follower.only_client()
        assert await follower.charon.networks_behind([name]) == {name: [*state.ike_sa.virtual_addresses]}
        assert await follower.charon.networks_behind([]) == {}
