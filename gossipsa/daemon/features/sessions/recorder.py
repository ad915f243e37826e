"""Turns changes of records into changes of the session log, and keeps them until they are written. No IO."""

from dataclasses import dataclass
from itertools import islice

from msgspec.structs import replace

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import OwnedClientChanged, Report
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.session_facts import SessionFacts
from gossipsa.daemon.clients.session_clock import SessionClock
from gossipsa.daemon.clock import unix_ms
from gossipsa.daemon.features.sessions.database import Change
from gossipsa.daemon.features.sessions.entries import End, Entry, Leg, merge
from gossipsa.daemon.features.sessions.messages import Standing
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance, GatewayName

WAITING_MAX = 200_000
"""The sessions whose changes may wait for the disk; about 150 MB."""
_CATCHING_UP_MS = 10_000
"""An owner that has restarted, or was out of touch, reports within this time what has ended meanwhile."""
_FORGOTTEN_MS = 7 * 86_400_000


@dataclass(slots=True)
class _Owner:
    """One instance of a gateway whose clients are in the log."""

    seen_ms: int = 0
    """The latest time at which it ran, and this gateway knew of all its changes."""
    absent_ms: int = 0
    """The latest time at which it did not seem to run."""


class Recorder:
    """Its handlers run for every login and takeover, so they only note the facts.

    Attributes:
        is_on: False discards all changes.
        has_dropped: True if a change did not fit into the queue.
    """

    def __init__(self, inspection: Inspection, clock: SessionClock) -> None:
        self._inspection, self._clock = inspection, clock
        self._waiting: dict[ClientId, tuple[Entry, int]] = {}
        self._owners: dict[GatewayInstance, _Owner] = {}
        self._dropped: dict[ClientId, tuple[GatewayName, Epoch]] = {}
        """The ownerships of the copies that were dropped since the last `look`."""
        self.is_on, self.has_dropped = True, False

    def __len__(self) -> int:
        return len(self._waiting)

    # Changes

    def owned_changed(self, change: OwnedClientChanged) -> None:
        if change.after is not None:
            self.stored(change.after)
        else:
            self._add(Entry(change.client))

    def stored(self, record: ClientRecord) -> None:
        self._add(self._entry(record.client, SessionFacts.of(record)))

    def gone(self, report: Report) -> None:
        """Handle `client-gone`."""
        assert report.client is not None
        assert report.session is not None
        entry = self._entry(report.client, report.session)
        if report.reason is None:
            self._add(replace(entry, is_duplicate=True))
            return
        is_prompt = bool(self._clock.now_ms())
        end = End(report.session.epoch, report.reason, unix_ms(), is_prompt, is_own=True)
        self._add(replace(entry, ends=(end,)))

    def abandoned(self, report: Report) -> None:
        """Handle an event about a copy that this run has dropped, because its client will not use it."""
        reason = EndReason.NOT_TAKEN_OVER if report.event == "client-given-up" else report.reason
        if report.client and reason is not None and (dropped := self._dropped.get(report.client)):
            owner, epoch = dropped
            is_prompt = reason is EndReason.REPLACED and self._runs(owner, epoch.boot)
            self._add(Entry(report.client, ends=(self._end(owner, epoch, reason, is_prompt=is_prompt),)))

    def copy_changed(self, client: ClientId, record: ClientRecord | None) -> None:
        if record is not None:
            self.stored(record)
        elif (copy := self._inspection.packed_copy(client)) is not None:
            # The session has ended, moved, or got other standbys.
            self._dropped[client] = copy.owner, copy.epoch
            now_ms, seen_ms = unix_ms(), self._seen_ms(copy.owner, copy.epoch.boot)
            known, ends = self._inspection.end_of(client), list[End]()
            if known is not None and (known.last is None or known.last.epoch >= copy.epoch):
                ends.append(self._end(copy.owner, copy.epoch, known.reason, is_prompt=seen_ms >= now_ms))
            self._add(Entry(client, seen_ms=seen_ms, ends=tuple(ends)))

    def _end(self, owner: GatewayName, epoch: Epoch, reason: EndReason, *, is_prompt: bool) -> End:
        if reason is EndReason.REPLACED and not self._runs(owner, epoch.boot):
            # The client has logged in again because its session was lost.
            reason = EndReason.NOT_TAKEN_OVER
        return End(epoch, reason, unix_ms(), is_prompt)

    def _entry(self, client: ClientId, facts: SessionFacts) -> Entry:
        leg = Leg(facts.epoch, facts.sequence, unix_ms(), facts.owner, facts.remote)
        return Entry(
            client, facts.login, (leg,), facts.started_ms, self._seen_ms(facts.owner, facts.epoch.boot)
        )

    def _add(self, entry: Entry) -> None:
        if (known := self._waiting.get(entry.client)) is not None:
            entry = merge(known[0], entry)
        elif len(self._waiting) >= WAITING_MAX:
            self.has_dropped = True
            return
        if self.is_on:
            self._waiting[entry.client] = entry, unix_ms()

    # The queue

    def take(self, count: int) -> list[Change]:
        """Remove and return the oldest changes."""
        changes = []
        for client in list(islice(self._waiting, count)):
            record = self._inspection.owned_record(client) or self._inspection.packed_copy(client)
            changes.append(Change(*self._waiting.pop(client), record.epoch.boot if record else None))
        return changes

    def put_back(self, changes: list[Change]) -> None:
        for entry, time_ms, _ in changes:
            newer = self._waiting.get(entry.client)
            self._waiting[entry.client] = (merge(entry, newer[0]), newer[1]) if newer else (entry, time_ms)

    def clear(self) -> None:
        self._waiting.clear()

    # Owners

    def look(self) -> dict[BootId, int]:
        """Return when each owner was last known to run. Call this about once a second."""
        self._dropped.clear()
        oldest_ms = unix_ms() - _FORGOTTEN_MS
        seen = {each.boot: self._seen_ms(each.gateway, each.boot) for each in self._owners}
        self._owners = {
            it: owner for it, owner in self._owners.items() if (owner.seen_ms or owner.absent_ms) > oldest_ms
        }
        return seen

    def with_standing(self, entry: Entry) -> tuple[Entry, Standing]:
        """Add what the core has of a stored session now."""
        record = self._inspection.owned_record(entry.client) or self._inspection.packed_copy(entry.client)
        if record is None:
            return entry, Standing.NOTHING
        entry = replace(entry, seen_ms=max(entry.seen_ms, self._seen_ms(record.owner, record.epoch.boot)))
        return entry, Standing.SERVED if self._runs(record.owner, record.epoch.boot) else Standing.ORPHANED

    def _seen_ms(self, name: GatewayName, boot: BootId) -> int:
        now_ms, instance = unix_ms(), GatewayInstance(name, boot)
        if (owner := self._owners.get(instance)) is None:
            is_restarted = any(each.gateway == name for each in self._owners)
            owner = self._owners[instance] = _Owner(absent_ms=now_ms if is_restarted else 0)
        if not self._runs(name, boot):
            owner.absent_ms = now_ms
        elif name == self._inspection.name:
            owner.seen_ms = self._clock.now_ms()
        elif abs(now_ms - owner.absent_ms) > _CATCHING_UP_MS:
            owner.seen_ms = now_ms
        return owner.seen_ms

    def _runs(self, name: GatewayName, boot: BootId) -> bool:
        if name == self._inspection.name:
            return boot.hex() == self._inspection.boot
        return self._inspection.instance(name) == GatewayInstance(name, boot)
