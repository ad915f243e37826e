"""What every part of `addresses` works with. `ServiceAddresses` makes the parts."""

from __future__ import annotations

import msgspec

from gossipsa.core.addresses.served_clients import AddressClients
from gossipsa.core.addresses.standbys import Standbys
from gossipsa.core.addresses.table import AddressTable
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.identifiers import GatewayInstance


class AddressDependencies(msgspec.Struct, frozen=True, kw_only=True):
    """What there is once a gateway."""

    me: GatewayInstance
    settings: GatewaySettings
    known: AddressTable
    peers: Members
    """The other gateways."""
    takers: Standbys
    """What they say that they can hold."""
    clients: AddressClients
    outbox: Outbox
    """Takes what is to be done, said and reported."""


class AddressComponent:
    """Has the shared things at hand."""

    def __init__(self, shared: AddressDependencies) -> None:
        self._me = shared.me
        self._settings = shared.settings.addresses
        self._takeover = shared.settings.takeover
        self._known = shared.known
        self._peers = shared.peers
        self._takers = shared.takers
        self._clients = shared.clients
        self._outbox = shared.outbox
