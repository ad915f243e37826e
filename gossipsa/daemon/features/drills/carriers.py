"""Chooses the gateways that carry this gateway's synthetic clients, and the one that plays them."""

from collections.abc import Callable

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.daemon.features.drills.drills import Standby
from gossipsa.identifiers import GatewayName

_STANDBYS_MAX = 8


class Carriers:
    """A view of the mesh for drills.

    Args:
        has_result: True for a gateway through which a drill has run.
    """

    def __init__(self, inspection: Inspection, has_result: Callable[[GatewayName], bool]) -> None:
        self._inspection = inspection
        self._has_result = has_result

    def standbys(self, first: str = "") -> dict[GatewayName, Standby]:
        """The gateways that would get clients now, those that have been tested, and then the nearest."""
        inspection = self._inspection
        carried = inspection.rehearsal.carried if inspection.rehearsal is not None else {}
        standbys: dict[GatewayName, Standby] = {}
        for name in sorted(
            inspection.live_peers(),
            key=lambda it: (it != first, it not in carried, not self._has_result(it)),
        ):
            if len(standbys) < _STANDBYS_MAX and (found := inspection.standby(name)) is not None:
                standbys[name] = Standby(boot=found[0].boot, addresses=found[1])
        return standbys

    def testable(self) -> list[GatewayName]:
        """This gateway, then its standbys. One that is out of service waits, unless it was never tested."""
        in_service = self._inspection.move_targets()
        own = [self._inspection.name] if self.player() and not self._inspection.is_faulty else []
        return own + [name for name in self.standbys() if name in in_service or not self._has_result(name)]

    def player(self) -> GatewayName | None:
        """The gateway that plays the synthetic client for this gateway's own path."""
        in_service = self._inspection.move_targets()
        return min(self.standbys(), key=lambda name: name not in in_service, default=None)

    def situation(self) -> object:
        """What must not change while a drill runs, for its result to mean anything."""
        inspection, standbys = self._inspection, self.standbys()
        boots = {name: each.boot for name, each in standbys.items()}
        in_service = inspection.move_targets() & standbys.keys()
        return boots, in_service, inspection.address_holders(), inspection.drain_reasons
