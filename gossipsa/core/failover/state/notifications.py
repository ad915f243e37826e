"""Every call that a failover component makes to a higher layer.

A component calls those below it directly, and asks the shared state about everything else. What is left is
listed here. `core/clients/notification_router.py` has a method of the same name for each, which says what
follows. A notification is handled before it returns, and has no result.
"""

from typing import Protocol

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.copy_observer import CopyObserver
from gossipsa.identifiers import ClientId, IpAddress


class Notifications(CopyObserver, Protocol):
    """In the order of a client's life at this gateway."""

    def copy_checked(self, client: ClientId) -> None:
        """It is known whether this gateway could take a copy's client over."""

    def client_arriving(self, client: ClientId) -> None:
        """A client's takeover or ownership begins."""

    def client_committed(self, context: ClientContext, now_ns: int) -> None:
        """A client has been taken over, and this gateway is its owner now."""

    def client_activated(self, client: ClientId, now_ns: int) -> None:
        """The IKE daemon serves a client that it has imported from its record."""

    def client_adopted(self, context: ClientContext, now_ns: int) -> None:
        """A client of the previous instance is owned again."""

    def client_heard(self, context: ClientContext, now_ns: int) -> None:
        """An authentic packet has arrived from an owned client."""

    def packet_dropped(self, context: ClientContext, now_ns: int) -> None:
        """The kernel has dropped an authentic packet of an owned client."""

    def client_blocked(self, context: ClientContext, now_ns: int) -> None:
        """An owned client has no traffic until a spoiled key is replaced."""

    def client_releasing(self, context: ClientContext) -> None:
        """An owned client is about to be released to its replicas."""

    def client_released(self, record: ClientRecord, now_ns: int) -> None:
        """This gateway has become the last standby of a client that it has released."""

    def client_ended(self, client: ClientId) -> None:
        """An owned client's session is ended without the IKE daemon."""

    def imports_failing(self, address: IpAddress, now_ns: int) -> None:
        """No client of a service address can be imported here."""

    def restores_overdue(self, address: IpAddress, now_ns: int) -> None:
        """The IKE daemon has restarted a while ago, and still lacks all clients of a service address."""
