"""The initiator beside a real charon. The test plays the core, and moves the address."""

import subprocess
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.core.model.inputs import CapabilitiesChanged
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.features.initiation.initiator import Initiator
from gossipsa.ikev2.sa_keys import child_keys_of
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.real_charon import CLIENT_ADDRESS, INNER_NETWORK, POOL, eventually
from tests.backends.strongswan.test_real_charon import beside

pytestmark = real_charon.needs_charon

SERVICE = ip_address("10.255.0.100")


@pytest.fixture
def namespace():
    with real_charon.network_namespace():
        yield


@pytest.fixture
async def charons(namespace, tmp_path):
    both = real_charon.gateway(tmp_path / "gateway"), real_charon.client(tmp_path / "peer")
    try:
        for each in both:
            each.plugins += " xcbc cmac"
            each.logs_keys = True
            await each.start()
        yield both
    finally:
        for each in both:
            await each.kill()


async def load(gateway, peer, *, mac="sha256", virtual_ip=False):
    """Load a connection that the gateway starts."""
    ike = {"proposals": [f"aes128-{mac}-x25519"], "encap": "yes", "mobike": "no", "keyingtries": "0"}
    ike |= {"local": {"auth": "psk"}, "remote": {"auth": "psk"}}
    esp, near = {"esp_proposals": [f"aes128-{mac}"]}, ["dynamic" if virtual_ip else POOL]
    theirs = ike | {"children": {"net": esp | {"local_ts": [INNER_NETWORK], "remote_ts": near}}}
    ours = ike | {
        "local_addrs": [str(SERVICE)],
        "remote_addrs": [CLIENT_ADDRESS],
        "remote_port": str(peer.ike_nat_port),
        "local_port": "4500",
        "children": {"net": esp | {"local_ts": near, "remote_ts": [INNER_NETWORK], "start_action": "start"}},
    }
    if virtual_ip:
        await peer.request("load-pool", {"leases": {"addrs": POOL}})
        ours["vips"], theirs["pools"] = ["0.0.0.0"], ["leases"]
    await peer.request("load-conn", {"site": theirs})
    await gateway.request("load-conn", {"site": ours})


def add_address():
    subprocess.run(["ip", "address", "add", str(SERVICE), "dev", "lo"], check=True)


async def test_only_the_holder_initiates(charons, tmp_path, monkeypatch):
    gateway, peer = charons
    monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
    (tmp_path / "swanctl.conf").write_text(
        f"connections {{ site {{ local_addrs = {SERVICE}\nchildren {{ net {{ start_action = start }} }} }} }}"
    )
    holders = {SERVICE: "a"}
    core = SimpleNamespace(
        name="b",
        has_settled=True,
        address_holders=lambda: holders,
        owned_records=list,
        copies_at=lambda _: [],
    )

    async def is_idle():
        return not await gateway.ike_sas()

    await load(gateway, peer)
    async with beside(gateway) as follower, trio.open_nursery() as nursery:
        await follower.until(follower.charon.connections)
        await follower.charon.adopt_clients([])
        assert [sa.connection for sa in await follower.charon.follower.session.listing.half_open()] == [
            "site"
        ]
        settings = CharonSettings(vici_path=gateway.vici_path)
        initiator = Initiator(follower.charon, settings, AddressSettings(own=(SERVICE,)), core)
        initiator.follow(CapabilitiesChanged())
        nursery.start_soon(initiator.run)
        await eventually(is_idle)

        add_address()
        holders[SERVICE] = "b"
        await follower.only_client()
        assert [len(sa.children) for sa in await peer.ike_sas()] == [1]
        nursery.cancel_scope.cancel()


async def test_a_requested_virtual_ip_is_named_as_the_obstacle(charons):
    add_address()
    async with beside(charons[0]) as follower:
        await load(*charons, virtual_ip=True)
        await follower.until(lambda: any(each.uncarried for each in follower.states.values()))
        assert "the gateway has requested a virtual IP" in str(await check(follower))


@pytest.mark.parametrize("mac", ["aesxcbc", "aescmac"])
async def test_keys_from_aes_prfs_are_those_of_charon(charons, mac):
    add_address()
    async with beside(charons[0]) as follower:
        await load(*charons, mac=mac)
        assert await check(follower) is None
        keys = child_keys_of(follower.state.ike_sa, follower.state.children[0]).responder_to_initiator
        assert keys.integrity_key == charons[0].last_logged_key("integrity responder key")


async def check(follower):
    client, state = await follower.only_client()
    await follower.until(lambda: "site" in follower.charon.connections())
    (answer,) = await follower.charon.check_clients([ImportClient(client=client, state=state)])
    return answer
