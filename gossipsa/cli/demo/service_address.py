"""The demo's service address, and its clients."""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress

from gossipsa.cli.demo.client import Client, Datagram
from gossipsa.cli.demo.gateway_processes import GatewayProcess
from gossipsa.cli.demo.mesh_files import GatewayAddresses, GatewayFiles
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.header import NON_ESP_MARKER, decode_header
from gossipsa.ikev2.message import Message, encode_message
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import ExchangeType, NotifyType

SERVICE_INDEX = 99
"""The address is in the gateways' network, and ends in .100."""


class PathTestedClient(Client):
    """Like strongSwan, it rejects the IKE_SA_INIT with which an address's new holder tests the path."""

    def _receive_ike(self, data: bytes, source: Endpoint, now_ns: int) -> Datagram | None:
        with suppress(IkeMessageError):
            header = decode_header(data)
            if header.exchange == ExchangeType.IKE_SA_INIT and not header.is_response:
                rejection = Message(
                    spi_i=header.spi_i,
                    spi_r=header.spi_r,
                    exchange=ExchangeType.IKE_SA_INIT,
                    is_initiator=False,
                    is_response=True,
                    message_id=0,
                    payloads=(Notify(type=NotifyType.NO_PROPOSAL_CHOSEN),),
                )
                return Datagram(destination=source, data=NON_ESP_MARKER + encode_message(rejection))
        return super()._receive_ike(data, source, now_ns)


def add_service_address(
    gateways: Sequence[GatewayFiles],
    addresses: GatewayAddresses,
    *,
    command: Callable[[int], Sequence[str]] | None = None,
) -> Endpoint:
    """Configure the first gateway as the address's home, and all as standbys. Returns where clients connect.

    Args:
        command: given a gateway's index, the program that routes the address to that gateway.
    """
    address = addresses.gateway(SERVICE_INDEX)
    for index, gateway in enumerate(gateways):
        lines = ["", "[addresses]", f'takes = ["{address}"]']
        if index == 0:
            lines.append(f'own = ["{address}"]')
        if command is not None:
            lines += ['by = "command"', f"command = {json.dumps(command(index))}"]
        with gateway.configuration.open("a", encoding="utf-8") as file:
            print(*lines, sep="\n", file=file)
    return Endpoint(address, gateways[0].ike.port)


async def holds_address(gateway: GatewayProcess) -> bool:
    """True if the gateway holds the address, and serves all clients that came with it."""
    return any(each.state == "held" and not each.waiting for each in (await gateway.summary()).addresses)
