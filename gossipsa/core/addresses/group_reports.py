"""What the gateways say about their address groups: the members, and why a host could not place them.

Gateways are reconfigured one at a time, so their groups may differ, even in the first address. Groups that
share an address count as the same group.
"""

from collections.abc import Mapping

from msgspec.structs import replace

from gossipsa.core.model.address_messages import (
    ADDRESSES_MAX,
    AddressMessage,
    GroupObstacle,
    GroupReport,
    TellAddresses,
)
from gossipsa.core.model.settings import AddressSettings
from gossipsa.identifiers import GatewayName, IpAddress


class GroupReports:
    """Keeps the reports by our own first address of each group.

    Attributes:
        own: this host's obstacles, as the driver has reported them.
    """

    def __init__(self, settings: AddressSettings) -> None:
        self.own: Mapping[IpAddress, GroupObstacle] = {}
        self._settings = settings
        self._reports: dict[GatewayName, dict[IpAddress, GroupReport]] = {}
        self._lacking: dict[GatewayName, dict[IpAddress, GroupObstacle]] = {}
        """By holder, its groups that have an address which ours lack."""

    def hear(self, name: GatewayName, message: AddressMessage) -> AddressMessage:
        """Learn from a message, and return it with our names for its groups, and all claims in `held`."""
        if not isinstance(message, TellAddresses):
            return replace(message, address=self.first(name, message.address))
        message = replace(
            message, held=message.held + message.more_held, groups=message.groups + message.more_groups
        )
        reports = self._reports[name] = {self._ours(each.addresses): each for each in message.groups}
        held = tuple(replace(each, address=self.first(name, each.address)) for each in message.held)
        self._lacking[name] = {
            first: GroupObstacle(reason=f"{address}: it is not in the group in gossipsa.toml")
            for first in (each.address for each in held)
            if first in reports and self._settings.can_hold(first)
            for address in reports[first].addresses
            if address not in self._settings.members(first)
        }
        return replace(message, held=held, homes=tuple(self.first(name, each) for each in message.homes))

    def first(self, name: GatewayName, address: IpAddress) -> IpAddress:
        """Our first address of the group that another gateway calls by `address`."""
        for first, report in self._reports.get(name, {}).items():
            if report.addresses[0] == address:
                return first
        return self._settings.members(address)[0]

    def _ours(self, theirs: tuple[IpAddress, ...]) -> IpAddress:
        shared = (group[0] for each in theirs for group in self._settings.groups if each in group)
        return next(shared, None) or next(filter(self._settings.can_hold, theirs), theirs[0])

    def has_group(self, name: GatewayName, first: IpAddress) -> bool:
        return first in self._reports.get(name, ())

    def obstacle(self, name: GatewayName, first: IpAddress) -> GroupObstacle | None:
        """Why another gateway could not place a whole group."""
        report = self._reports.get(name, {}).get(first)
        return report.obstacle if report else None

    def own_obstacles(self) -> dict[IpAddress, GroupObstacle]:
        """Why this gateway could not place whole groups, as their holders have them."""
        return {first: why for each in (*self._lacking.values(), self.own) for first, why in each.items()}

    def advertised(self) -> tuple[GroupReport, ...]:
        obstacles = self.own_obstacles()
        groups = dict.fromkeys((*self._settings.groups, *map(self._settings.members, obstacles)))
        reports = (
            GroupReport(addresses=each[:ADDRESSES_MAX], obstacle=obstacles.get(each[0])) for each in groups
        )
        return tuple(reports)
