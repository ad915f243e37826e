"""The shared dependencies and base class of this package's components, which `ServiceAddresses` creates."""

import msgspec

from gossipsa.core.addresses.moving_clients import Moves
from gossipsa.core.addresses.served_clients import AddressClients
from gossipsa.core.addresses.standbys import Standbys
from gossipsa.core.addresses.table import AddressTable
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.model.uplink import Uplink
from gossipsa.identifiers import GatewayInstance


class AddressDependencies(msgspec.Struct, frozen=True, kw_only=True):
    """The objects that all address components of a gateway share."""

    me: GatewayInstance
    settings: GatewaySettings
    known: AddressTable
    peers: Members
    """The other gateways."""
    standbys: Standbys
    """Which addresses the other gateways can hold."""
    clients: AddressClients
    moves: Moves
    outbox: Outbox
    """Collects effects, messages and events."""
    uplink: Uplink = msgspec.field(default_factory=Uplink)


class AddressComponent:
    """Base class that exposes the shared dependencies as attributes."""

    def __init__(self, shared: AddressDependencies) -> None:
        self._me = shared.me
        self._settings = shared.settings.addresses
        self._takeover = shared.settings.takeover
        self._known = shared.known
        self._peers = shared.peers
        self._standbys = shared.standbys
        self._clients = shared.clients
        self._moves = shared.moves
        self._outbox = shared.outbox
        self._uplink = shared.uplink
