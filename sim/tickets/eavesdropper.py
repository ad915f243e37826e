"""An attacker who records what client agents send, and sends forged datagrams to gateways."""

from typing import Any

from gossipsa.core.model.ticket_datagrams import ClearMessage, TicketDatagram, open_clear, peek_datagram
from gossipsa.identifiers import Endpoint, IpAddress
from sim.tickets.cluster import TicketCluster
from sim.world.client import Client
from sim.world.cluster import IKE_PORT
from sim.world.host import Host


class OverheardCluster(TicketCluster):
    """A ticket cluster with an eavesdropper.

    Attributes:
        overheard: by client, the cleartext messages of its agent and their destinations.
        answers: by destination address, the cleartext messages that gateways sent.
    """

    def __init__(self, *args: Any, **kwargs: Any) -> None:
        super().__init__(*args, **kwargs)
        self.overheard: dict[str, list[tuple[Host, TicketDatagram, ClearMessage]]] = {}
        self.answers: dict[IpAddress, list[ClearMessage]] = {}

    def say(self, host: Host, data: bytes, source: Endpoint) -> None:
        """Deliver a datagram from any source address to a gateway."""
        host.receive_ike(data, source, Endpoint(host.ike_address, IKE_PORT))

    def send_from_client(self, client: Client, data: bytes, to: IpAddress, *, is_ike: bool) -> None:
        datagram = peek_datagram(data) if is_ike else None
        message = open_clear(datagram) if datagram is not None else None
        if datagram is not None and message is not None:
            self.overheard.setdefault(client.name, []).append((self._by_ike[to], datagram, message))
        super().send_from_client(client, data, to, is_ike=is_ike)

    def send_to_client_or_gateway(
        self, host: Host, destination: Endpoint, data: bytes, *, source: Endpoint, is_ike: bool
    ) -> None:
        datagram = peek_datagram(data) if is_ike else None
        message = open_clear(datagram) if datagram is not None else None
        if message is not None:
            self.answers.setdefault(destination.address, []).append(message)
        super().send_to_client_or_gateway(host, destination, data, source=source, is_ike=is_ike)
