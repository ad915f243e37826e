"""Releases the clients that we still own on a service address that has moved to another gateway."""

from gossipsa.core.addresses.part import AddressComponent, AddressDependencies
from gossipsa.core.model.replication_messages import RecordVersion, ReleaseRecords, in_parts
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import ClientId, GatewayName, IpAddress

_MS = 1_000_000
_COPYING_NS = 1_000 * _MS
"""How long to wait for the address's new holder to acknowledge copies before releasing the clients."""
_LOOK_NS = 20 * _MS
_REMIND_NS = 5_000 * _MS
_REMINDED_AT_ONCE = 2_048
"""Clients per reminder. If there are more, most are just queued for takeover at the new holder."""


class _Released:
    """The releases that one replica may have missed."""

    __slots__ = ("due_ns", "end_ns", "versions")

    def __init__(self) -> None:
        self.versions: dict[ClientId, RecordVersion] = {}
        self.due_ns = self.end_ns = 0


class PendingReleases(AddressComponent):
    """Delays the release of an address's clients until the new holder has their copies.

    After a partition, the new holder lacks the clients that connected meanwhile, and no other gateway can
    reach them.

    The release is repeated to the replicas until each client has a new owner. Anti-entropy would not repair a
    lost release, because it covers only the replicas of clients that we own, and we may have none left.
    """

    def __init__(self, shared: AddressDependencies) -> None:
        super().__init__(shared)
        self._ends_ns: dict[IpAddress, int] = {}
        self._poll_ns = 0
        self._released: dict[GatewayName, _Released] = {}

    def begin(self, address: IpAddress, *, now_ns: int) -> None:
        self._ends_ns.setdefault(address, now_ns + _COPYING_NS)
        self._poll_ns = 0

    def next_deadline_ns(self) -> int | None:
        return self._poll_ns if self._ends_ns else None

    def take_due(self, *, now_ns: int) -> tuple[IpAddress, ...]:
        """The addresses whose clients can be released now."""
        if not self._ends_ns or now_ns < self._poll_ns:
            return ()
        self._poll_ns = now_ns + _LOOK_NS
        due = tuple(
            each for each, end_ns in self._ends_ns.items() if now_ns >= end_ns or self._is_copied(each)
        )
        for address in due:
            del self._ends_ns[address]
        return due

    def let_go(self, owned: OwnedRecord, *, now_ns: int) -> None:
        """Schedule reminders to the replicas of a client that is about to be released."""
        version = RecordVersion.of(owned.record)
        for replica in owned.copies:
            if replica.gateway not in self._released:
                self._released[replica.gateway] = _Released()
            released = self._released[replica.gateway]
            released.versions[version.client] = version
            released.due_ns, released.end_ns = now_ns + _REMIND_NS, now_ns + self._takeover.hold_ns

    def review(self, *, now_ns: int) -> None:
        """Send the due reminders. Call once a second."""
        for name, released in tuple(self._released.items()):
            if now_ns < released.due_ns:
                continue
            released.due_ns = now_ns + _REMIND_NS
            versions = [each for each in released.versions.values() if self._clients.is_released(each.client)]
            released.versions = {version.client: version for version in versions}
            if not versions or now_ns >= released.end_ns:
                del self._released[name]
            elif self._peers.is_live(name):
                for part in in_parts(versions[:_REMINDED_AT_ONCE]):
                    self._outbox.send(name, ReleaseRecords(versions=part))
                for version in versions[:_REMINDED_AT_ONCE]:
                    # Move to the end, so that the next reminder covers other clients.
                    released.versions[version.client] = released.versions.pop(version.client)

    def _is_copied(self, address: IpAddress) -> bool:
        holder = self._known.meet(address).holder
        return holder is None or not self._peers.is_live(holder) or self._clients.has_copies(address, holder)
