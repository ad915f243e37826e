"""Clients of a gateway."""

from ipaddress import IPv4Address

from gossipsa.cli.demo.client_states import Draw, invent_client
from gossipsa.identifiers import ClientId, Endpoint
from gossipsa.ipsec.security_association import ClientState

_NETWORK = IPv4Address("10.128.0.0")


def make_client(index: int, *, gateway: Endpoint, draw: Draw) -> tuple[ClientId, ClientState]:
    """One IKE_SA and one CHILD_SA."""
    return invent_client(index=index, client=Endpoint(_NETWORK + 1 + index, 4500), gateway=gateway, draw=draw)
