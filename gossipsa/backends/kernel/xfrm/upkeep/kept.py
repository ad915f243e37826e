"""The parts of the Linux backend that can compare their objects with the kernel and repair them."""

from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.routing.client_routes import ClientRoutes
from gossipsa.backends.kernel.xfrm.routing.guard_tables import GuardTables
from gossipsa.backends.kernel.xfrm.sad.sa_follower import SaFollower
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.kernel.xfrm.spd.policy_ledger import PolicyLedger
from gossipsa.backends.kernel.xfrm.upkeep.notifications import (
    Notifications,
    routing_notifications,
    xfrm_notifications,
)
from gossipsa.backends.kernel.xfrm.upkeep.policy_check import PolicyCheck
from gossipsa.backends.kernel.xfrm.upkeep.xfrm_watch import XfrmWatch


@dataclass(frozen=True, slots=True, kw_only=True)
class KeptObjects:
    """What the daemon's `Upkeep` needs of an `XfrmKernel`."""

    ledger: PolicyLedger
    associations: SecurityAssociations
    follower: SaFollower
    client_routes: ClientRoutes
    guard_tables: GuardTables
    routing_protocol: int
    routing_port: int
    """Of the socket that changes the routes and rules."""
    event_buffer_bytes: int

    def routing_notifications(self) -> Notifications:
        return routing_notifications(protocol=self.routing_protocol, own_port=self.routing_port)

    def xfrm_notifications(self) -> Notifications:
        return xfrm_notifications(buffer_bytes=self.event_buffer_bytes)

    def policy_check(self) -> PolicyCheck:
        return PolicyCheck(self.ledger.listed)

    def xfrm_watch(
        self,
        notifications: Notifications,
        *,
        served: Callable[[], Container[SaId]],
        suspect: Callable[[Iterable[SaId] | None], None],
    ) -> XfrmWatch:
        return XfrmWatch(
            self.ledger, notifications, find_sas=self.associations.find, served=served, suspect=suspect
        )
