"""The effect and input with which the core watches for any packet from clients, to confirm a path."""

from __future__ import annotations

from gossipsa.core.model.effects import AddressEffect
from gossipsa.core.model.inputs import AddressInput
from gossipsa.identifiers import Endpoint, IpAddress


class ListenForClients(AddressEffect, frozen=True):
    """Report any packet from these sources to a service address, such as ESP or NAT keepalives.

    The driver answers with `ClientHeard`, on a best-effort basis. This replaces the previous request for the
    address, and an empty `sources` stops listening.
    """

    sources: tuple[IpAddress, ...]
    spis: tuple[int, ...] = ()
    """Also report ESP with these SPIs from any other source, because those clients may have roamed."""


class ClientHeard(AddressInput, frozen=True):
    """A client's packet arrived at a service address. For ESP without UDP, the endpoints have IKE's ports."""

    source: Endpoint
    destination: Endpoint
    spi: int = 0
    """Of ESP; otherwise 0."""
