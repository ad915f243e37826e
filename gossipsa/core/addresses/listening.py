"""Between the core and the host: from which clients any packet is worth hearing, and that one has come."""

from __future__ import annotations

from gossipsa.core.model.effects import AddressEffect
from gossipsa.core.model.inputs import AddressInput
from gossipsa.identifiers import Endpoint, IpAddress


class ListenForClients(AddressEffect, frozen=True):
    """Tell of whatever comes to a service address from these: ESP, keepalives. Answered by ClientHeard.

    It takes the place of what was asked about the address before; no sources end it. Best effort.
    """

    sources: tuple[IpAddress, ...]


class ClientHeard(AddressInput, frozen=True):
    """Something came to a service address from a client. ESP without UDP has the ports of IKE."""

    source: Endpoint
    destination: Endpoint
