"""Counts the traffic of SAs, also across their deletion, reinstallation and migration.

Polling alone would lose the bytes between the last reading and an SA's deletion. The kernel's notifications
carry the counters with which an SA starts and ends, so the meter follows them too. A migrated SA keeps its
counters under a new ID.
"""

import errno
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.migrations import Migration, decode_migration
from gossipsa.backends.kernel.xfrm.codec.sa_record import address_of, decode_usersa_info
from gossipsa.backends.kernel.xfrm.codec.uapi import IPPROTO_ESP, Group, XfrmMessageType
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.netlink.framing import (
    NETLINK_XFRM,
    NetlinkFormatError,
    split_attributes,
    split_messages,
)
from gossipsa.backends.netlink.sockets import NetlinkSocket

SAS_MAX = 1 << 19
_ATTRIBUTE_SA = 6  # XFRMA_SA
_SA_ID_BYTES = 24  # xfrm_usersa_id
_BUFFER_BYTES = 16 << 20
_DELETED_MAX = 65_536
"""How many deleted SAs keep their traffic for `take`."""


class Traffic(NamedTuple):
    octets: int = 0
    packets: int = 0


_NONE = Traffic()


class SaCounters(NamedTuple):
    """The counters with which an SA was added or deleted."""

    sa: SaId
    counters: Traffic
    is_new: bool


@dataclass(slots=True)
class _Entry:
    mark: Traffic = _NONE
    """The kernel's counters at the last reading."""
    untaken: Traffic = _NONE
    changed: int = 0
    """The number of the last change that makes a reading in progress stale."""


class TrafficLedger:
    """Turns the kernel's counters into increments. No IO."""

    def __init__(self) -> None:
        self.changes = 0
        self._live: dict[SaId, _Entry] = {}
        self._deleted: dict[SaId, _Entry] = {}

    def set_mark(self, sa: SaId, counters: Traffic) -> None:
        """Count from these values on, because the SA starts with them or they were counted before."""
        self.changes += 1
        entry = self._entry(sa)
        entry.mark, entry.changed = counters, self.changes

    def mark(self, sa: SaId) -> Traffic:
        return self._live[sa].mark if sa in self._live else _NONE

    def migrate(self, before: SaId, after: SaId) -> None:
        """Continue counting an SA under its new ID. Traffic that was already read stays with the old one."""
        if before == after:
            return
        mark = (self._find(before) or _Entry()).mark
        # A reading of the old ID that is in progress would count traffic that the new ID also has.
        self.set_mark(before, mark)
        self.retire(before)
        self.set_mark(after, mark)

    def read(self, sa: SaId, counters: Traffic, *, changes_before: int) -> None:
        """Take a reading, unless the SA was replaced since the reading began at `changes_before`."""
        known = self._find(sa)
        if known is not None and known.changed > changes_before:
            return
        entry = self._entry(sa)
        # Lower counters mean that the SA was replaced while notifications were lost.
        mark = entry.mark if counters.octets >= entry.mark.octets else _NONE
        octets, packets = counters.octets - mark.octets, counters.packets - mark.packets
        # An earlier instance may have set the packet counter to a sequence number.
        packets = packets if 0 <= packets <= octets else 0
        entry.mark = counters
        entry.untaken = Traffic(entry.untaken.octets + octets, entry.untaken.packets + packets)

    def delete(self, sa: SaId, counters: Traffic) -> None:
        self.read(sa, counters, changes_before=self.changes)
        self.set_mark(sa, _NONE)
        self.retire(sa)

    def retire(self, sa: SaId) -> None:
        """Note that the kernel does not have an SA."""
        if sa in self._live:
            self._deleted[sa] = self._live.pop(sa)
        if len(self._deleted) > _DELETED_MAX:
            del self._deleted[next(iter(self._deleted))]

    def take(self, sa: SaId) -> Traffic:
        """Return the traffic since the last call."""
        entry = self._find(sa) or _Entry()
        traffic, entry.untaken = entry.untaken, _NONE
        return traffic

    def taken_until(self, sa: SaId) -> Traffic:
        """The kernel's counters up to which `take` has returned the traffic."""
        entry = self._find(sa) or _Entry()
        return Traffic(*(max(0, read - left) for read, left in zip(entry.mark, entry.untaken, strict=True)))

    def is_live(self, sa: SaId) -> bool:
        return sa in self._live

    def knows(self, sa: SaId) -> bool:
        """Return True if the SA has been read or reported, even if it has been deleted since."""
        return self._find(sa) is not None

    def _find(self, sa: SaId) -> _Entry | None:
        return self._live.get(sa) or self._deleted.get(sa)

    def _entry(self, sa: SaId) -> _Entry:
        if sa not in self._live:
            self._live[sa] = self._deleted.pop(sa) if sa in self._deleted else _Entry()
            if len(self._live) > SAS_MAX:
                del self._live[next(iter(self._live))]
        return self._live[sa]


class TrafficMeter:
    """Feeds a `TrafficLedger` from the kernel. Raises KernelError on construction."""

    def __init__(self, associations: SecurityAssociations, ledger: TrafficLedger) -> None:
        self._associations = associations
        self._ledger = ledger
        self._socket = NetlinkSocket(
            NETLINK_XFRM, receive_buffer_bytes=_BUFFER_BYTES, groups=(Group.SA, Group.MIGRATE)
        )

    async def run(self) -> None:
        """Follow the kernel's notifications until cancelled, and then close the socket."""
        self._associations.on_renumbered = self._renumbered
        with self._socket:
            try:
                while True:
                    try:
                        self._take(await self._socket.receive())
                    except OSError as error:
                        _ignore_overflow(error)
            finally:
                self._associations.on_renumbered = None

    async def read(self, ids: Sequence[SaId]) -> None:
        """Bring the ledger up to date for these SAs. Raises KernelError."""
        self._drain()
        changes = self._ledger.changes
        sas = await self._associations.find(ids)
        self._drain()
        for sa in sas:
            self._ledger.read(sa.id, Traffic(sa.octets, sa.packets), changes_before=changes)
        for absent in set(ids).difference(sa.id for sa in sas):
            self._ledger.retire(absent)

    def _renumbered(self, sa: SaId, sent: int) -> None:
        """The packet counter was set to a sequence number: see `SetNumbers.sent`."""
        self._drain()
        self._ledger.set_mark(sa, Traffic(self._ledger.mark(sa).octets, sent))

    def _drain(self) -> None:
        while True:
            try:
                if (buffer := self._socket.receive_nowait()) is None:
                    return
                self._take(buffer)
            except OSError as error:
                _ignore_overflow(error)

    def _take(self, buffer: memoryview) -> None:
        try:
            for event in decode_sa_events(buffer):
                if isinstance(event, Migration):
                    self._ledger.migrate(event.before, event.after)
                else:
                    (self._ledger.set_mark if event.is_new else self._ledger.delete)(event.sa, event.counters)
        except NetlinkFormatError:
            pass
        finally:
            # The notifications contain keys.
            self._socket.wipe()


def decode_sa_events(buffer: bytes | memoryview) -> list[SaCounters | Migration]:
    """Return the additions, deletions and migrations of ESP SAs, in their order.

    Raises:
        NetlinkFormatError: truncated or malformed.
    """
    events: list[SaCounters | Migration] = []
    for message in split_messages(buffer):
        if message.type == XfrmMessageType.MIGRATE_STATE:
            events += filter(None, [decode_migration(buffer, message.start, message.end)])
        places = [(message.start, message.end)] if message.type == XfrmMessageType.NEWSA else []
        if message.type == XfrmMessageType.DELSA:
            attributes = split_attributes(buffer, message.start + _SA_ID_BYTES, message.end)
            places = [(start, end) for kind, start, end in attributes if kind == _ATTRIBUTE_SA]
        for start, end in places:
            info = decode_usersa_info(buffer, start, end)
            if info.protocol == IPPROTO_ESP:
                sa = SaId(int.from_bytes(info.spi), address_of(info.destination, info.family))
                counters = Traffic(info.current_bytes, info.current_packets)
                events.append(SaCounters(sa, counters, message.type == XfrmMessageType.NEWSA))
    return events


def _ignore_overflow(error: OSError) -> None:
    if error.errno != errno.ENOBUFS:
        raise error
