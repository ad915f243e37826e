"""What a stock charon logs about another gateway's probes gives a fail2ban jail nothing to match."""

import socket
from ipaddress import ip_address

import pytest
import trio

from gossipsa.core.addresses.probes import Leg
from gossipsa.daemon.features.drills.drills import answers_ike
from gossipsa.identifiers import Endpoint
from tests.backends.strongswan import real_charon
from tests.backends.strongswan.real_charon import GATEWAY_ADDRESS, INNER_ADDRESS, needs_charon

pytestmark = needs_charon


@pytest.fixture
async def charon(tmp_path):
    with real_charon.network_namespace():
        gateway = real_charon.gateway(tmp_path)
        await gateway.start()
        try:
            yield gateway
        finally:
            await gateway.kill()


@pytest.mark.parametrize("address", [GATEWAY_ADDRESS, pytest.param(INNER_ADDRESS, id="no connection")])
async def test_no_complaint_names_the_prober(charon, address):
    before = len(charon.log)
    with trio.socket.socket(type=socket.SOCK_DGRAM) as udp:
        for leg, port in ((Leg.PROBE, 4500), (Leg.RECEIPT, 500)):
            await udp.sendto(bytes((leg, 1, 2)), (address, port))
    assert await answers_ike(Endpoint(ip_address(address), 500))

    lines = charon.log[before:].splitlines()
    assert "parsed IKE_SA_INIT request" in "".join(lines)
    assert [each for each in lines if address in each and " packet: from " not in each] == []
    assert not await charon.ike_sas()
