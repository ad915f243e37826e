"""Reads only the SAs that have changed, so that an idle client costs nothing.

Events are only hints. The SAs that they name are fetched at the reading, and so are as new as those of a
dump. All SAs are dumped whenever the hints are incomplete. Another dump once a minute only adds hints, so no
reading waits for it.
"""

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress

import trio

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import KernelSa, SaChanges, SaId
from gossipsa.backends.kernel.xfrm.sad import sa_events
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.errors import KernelError

logger = logging.getLogger(__name__)

AUDIT_S = 60.0
_DUMPED_A_LOOKUP, _FEW = 3, 16
"""A lookup costs as much as dumping so many SAs. That does not matter for a few lookups."""
_AT_ONCE = 1_024


class SaFollower:
    """Implements `Kernel.sa_changes`. Each reading is a dump until `subscribe` has succeeded."""

    def __init__(self, associations: SecurityAssociations, *, buffer_bytes: int) -> None:
        self._associations = associations
        self._buffer_bytes = buffer_bytes
        self._events: sa_events.SaEvents | None = None
        self._recent: list[tuple[float, set[SaId] | None]] = []
        """What recent events named, and until when the kernel may hold back the next event of those SAs."""
        self._silent: set[SaId] = set()
        """The SAs whose traffic causes no event. They are fetched at every reading."""
        self._with_window: set[int] = set()
        """The reqids that have an SA with a replay window."""
        self._must_dump = True
        self._known: Mapping[SaId, KernelSa] | None = None
        """The caller's SAs, if it has updated them from events since the last audit."""

    async def run(self) -> None:
        """Subscribe, and audit until cancelled."""
        await self.subscribe()
        while True:
            await trio.sleep(AUDIT_S)
            with suppress(KernelError):
                await self.audit()

    async def audit(self) -> None:
        """Find the SAs that have changed without an event. Raises KernelError."""
        known, self._known = self._known, None
        if known is None:
            return
        missing, unused = set(known), set(self._with_window)
        async for sas in in_turns(await self._associations.dump(), _AT_ONCE):
            for sa in sas:
                missing.discard(sa.id)
                unused.discard(sa.reqid if sa.has_window else None)
                # A reading may be newer than the dump. An event that is merely on its way undoes this.
                if (old := known.get(sa.id)) is None or (old != sa and old.packets <= sa.packets):
                    self._silent.add(sa.id)
        self._silent |= missing
        self._with_window -= unused

    async def subscribe(self) -> None:
        """Set the thresholds of future SAs, then those of existing SAs, and only then ask for events."""
        self.close()
        silent_s = 0.0
        try:
            silent_s = sa_events.set_default_thresholds()
            await self._associations.change_all(sa_events.encode_thresholds)
            self._events = sa_events.SaEvents(buffer_bytes=self._buffer_bytes)
        except (OSError, KernelError) as error:
            logger.warning("cannot follow the kernel's SA events, so each reading lists all SAs: %s", error)
        self._recent.append((trio.current_time() + silent_s, None))
        self._must_dump = True

    def close(self) -> None:
        if self._events is not None:
            self._events.close()
            self._events = None

    async def changes(self, known: Mapping[SaId, KernelSa]) -> SaChanges:
        """Raises KernelError."""
        if self._events is not None and not sa_events.has_default_thresholds():
            await self.subscribe()
        if self._events is None:
            return SaChanges(await self._associations.dump())
        # After a failure or a cancellation, the events are spent and the next reading is a dump.
        must_dump, self._must_dump = self._must_dump, True
        named = await self._named(self._events)
        if must_dump or named is None or len(named) > _FEW + len(known) / _DUMPED_A_LOOKUP:
            changes, self._known = SaChanges(await self._associations.dump()), None
        else:
            sas = await self._associations.find(tuple(named), marks_age_s=0)
            changes, self._known = SaChanges(sas, gone=named.difference(sa.id for sa in sas)), known
            self._silent.difference_update(changes.gone or ())
        await self._find_silent(changes.sas, are_all=changes.gone is None)
        self._must_dump = False
        return changes

    async def _named(self, events: sa_events.SaEvents) -> set[SaId] | None:
        """Return the SAs that may have changed since the last reading, or None if that is unknown."""
        began_s, new = trio.current_time(), await events.take()
        self._silent.difference_update(new or ())
        self._recent = [each for each in self._recent if each[0] > began_s]
        self._recent.append((trio.current_time() + sa_events.DELAY_MAX_S, new))
        sets = [each for _, each in self._recent if each is not None]
        return self._silent.union(*sets) if len(sets) == len(self._recent) else None

    async def _find_silent(self, sas: Sequence[KernelSa], *, are_all: bool) -> None:
        """An event needs a sequence number that the kernel advances.

        It advances none if a network device handles the packets, or if an inbound SA has no replay window.
        An SA without a window is taken for outbound if another SA of its CHILD_SA has one.
        """
        before = self._silent
        if are_all:
            self._silent, self._with_window = set(), set()
        async for some in in_turns(sas, _AT_ONCE):
            self._with_window.update(sa.reqid for sa in some if sa.has_window)
        async for some in in_turns(sas, _AT_ONCE):
            self._silent.update(
                sa.id
                for sa in some
                if sa.is_offloaded or not (sa.sent or sa.reqid in self._with_window) or sa.id in before
            )
