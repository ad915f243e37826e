"""What a real charon does when a rekey changes the PRF, and when a client refuses a rekey."""

import re

import msgspec

from gossipsa.ikev2.sa_keys import ike_keys_of
from tests.backends.strongswan.real_charon import INNER_NETWORK, RealCharon, connect, eventually, needs_charon
from tests.backends.strongswan.test_real_charon import beside, client, gateway, namespace

__all__ = ["client", "gateway", "namespace"]

pytestmark = needs_charon


def configure(gateway: RealCharon, **settings: object) -> None:
    gateway.loads[-1][1]["rw"].update(settings)


async def test_old_prf_derives_the_keys_of_a_rekeyed_ike_sa(gateway: RealCharon, client: RealCharon) -> None:
    """Each responder prefers its own first proposal, and the two sides have opposite orders."""
    sha256, sha512 = "aes128-sha256-prfsha256-x25519", "aes128-sha256-prfsha512-x25519"
    configure(gateway, proposals=[sha512, sha256])
    await gateway.start()
    async with beside(gateway) as follower:
        await connect(client, 0, {"proposals": [sha256, sha512]})
        await follower.only_client()
        first = follower.state.ike_sa
        await gateway.rekey_ike_sa("rw")
        await follower.until(lambda: follower.state.ike_sa.spis != first.spis)
        second = follower.state.ike_sa
        assert second.old_prf == first.prf != second.prf

        # With the next rekey charon sends the SK_d that it derived for the second IKE_SA.
        await client.rekey_ike_sa("c0")
        await follower.until(lambda: follower.state.ike_sa.spis != second.spis)
        assert follower.state.ike_sa.old_sk_d == ike_keys_of(second).sk_d
        assert (
            follower.state.ike_sa.old_sk_d != ike_keys_of(msgspec.structs.replace(second, old_prf=None)).sk_d
        )


async def test_client_that_refuses_a_rekey_keeps_its_keys_until_it_is_disconnected(
    gateway: RealCharon, client: RealCharon
) -> None:
    """The gateway requires a key exchange in rekeys, and the client has no PFS."""
    configure(
        gateway, children={"net": {"local_ts": [INNER_NETWORK], "esp_proposals": ["aes128gcm16-x25519"]}}
    )
    await gateway.start()
    async with beside(gateway) as follower:
        child = {"remote_ts": [INNER_NETWORK], "esp_proposals": ["aes128gcm16"]}
        await connect(client, 0, {"children": {"c0": child}})
        name, before = await follower.only_client()
        for times in (1, 2):
            await follower.charon.rekey_child(name, before.children[0])

            async def will_retry(times: int = times) -> bool:
                return len(re.findall(r"rekeying failed, trying again in \d+ seconds", gateway.log)) >= times

            await eventually(will_retry)
        assert "received NO_PROPOSAL_CHOSEN" in gateway.log
        assert follower.state.children == before.children
        ((listed,),) = [sa.children for sa in await gateway.ike_sas()]
        assert listed.inbound_spi == before.children[0].inbound_spi

        # A new IKE_SA keeps the CHILD_SA's keys. Closing the IKE_SA removes them.
        await gateway.start_ike_rekey("rw")
        await follower.until(lambda: follower.state.ike_sa.spis != before.ike_sa.spis)
        assert follower.state.children == before.children
        await gateway.request("terminate", {"ike": "rw", "timeout": "-1"})
        await follower.until(lambda: not follower.states)
