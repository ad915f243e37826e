"""An IKE request is delivered to the local IKE port again, on a real kernel (any, ESP is not needed)."""

import socket

import pytest

from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.errors import KernelError
from gossipsa.identifiers import Endpoint, IpAddress
from tests.backends.kernel.rigs import XfrmRig
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, GATEWAY6


@pytest.mark.parametrize(("client", "gateway"), [(CLIENT, GATEWAY), (CLIENT6, GATEWAY6)])
async def test_request_arrives_from_the_client(
    real_policy_rig: XfrmRig, client: IpAddress, gateway: IpAddress
) -> None:
    request = IkeDatagram(Endpoint(client, 61_000), Endpoint(gateway, 4500), b"request")
    with socket.socket(socket.AF_INET if gateway.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as ike:
        ike.bind((str(gateway), 4500))
        ike.settimeout(5)
        await real_policy_rig.kernel.buffers.redeliver(request)
        data, source = ike.recvfrom(64)
    assert (data, source[:2]) == (bytes(4) + b"request", (str(client), 61_000))


async def test_request_for_an_address_that_has_left_is_not_sent(real_policy_rig: XfrmRig) -> None:
    request = IkeDatagram(Endpoint(GATEWAY, 4500), Endpoint(CLIENT, 4500), b"request")
    with pytest.raises(KernelError, match="cannot deliver IKE"):
        await real_policy_rig.kernel.buffers.redeliver(request)
