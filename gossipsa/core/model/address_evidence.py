"""Facts about the host that decide when a service address's clients are released or served."""

from __future__ import annotations

from collections.abc import Mapping

from gossipsa.core.model.address_messages import GroupObstacle
from gossipsa.core.model.inputs import AddressInput
from gossipsa.identifiers import IpAddress


class RoutesExported(AddressInput, frozen=True):
    """Whether a routing daemon may announce this host's client routes. Sent when an address is taken."""

    are_exported: bool


class TrapsConfigured(AddressInput, frozen=True):
    """The service addresses with trap policies. A successor adds one only once it has the clients' SAs."""

    addresses: frozenset[IpAddress]


class GroupsChecked(AddressInput, frozen=True):
    """The address groups that this host could not place wholly, by their first address."""

    obstacles: Mapping[IpAddress, GroupObstacle]
