"""Runs updown scripts where charon does not, so that each `up` on a gateway is followed by one `down`.

    a client connects or disconnects    charon runs the script, also for an imported client
    a client is imported                gossipsa runs `up`
    a client moves away                 gossipsa runs `down`
    charon restarts                     gossipsa runs `down` with the old reqid, then `up` with the new one

Scripts run one at a time, as they do in charon, and no takeover waits for them.
"""

import os
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from math import inf

import trio
from trio.lowlevel import ParkingLot

from gossipsa.backends.programs import run_program
from gossipsa.backends.strongswan.vici.vici_codec import ViciMessage, subsections, text
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.features.arrivals.charon_queries import CharonQueries
from gossipsa.daemon.features.arrivals.links import interface_towards
from gossipsa.daemon.features.arrivals.updown_calls import Script, UpdownCall, calls_for
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ChildSa

TIMEOUT_S = 10.0
"""A script that runs longer is killed."""
WAITING_MAX = 131_072
"""The limit on CHILD_SAs whose scripts wait to run."""
_SCRIPTS_FRESH_S = 10.0
"""charon does not report a reload of its files, so they are read again when they are needed after this."""
_PAUSE_S, _PAUSE_MAX_S = 0.1, 5.0
"""The pause between two listings of charon's SAs. It doubles while listings find nothing new."""
_PAUSE_PER_LISTING = 4
"""The pause is at least this many times the duration of the listing, which grows with the clients."""
_LISTING_PER_CLIENT_MAX_S = 0.005
"""A listing that takes longer has waited for a takeover, whose tunnels may need their scripts at once."""

_Key = tuple[object, ...]
"""Identifies a CHILD_SA across its rekeys, for which no script runs."""


@dataclass(slots=True)
class _Child:
    needs_up: bool
    """True if gossipsa has yet to run `up`. False if charon or gossipsa has run it."""
    is_imported: bool
    calls: tuple[UpdownCall, ...] | None = None
    """None until charon has listed the CHILD_SA."""


class UpdownScripts:
    """Follows the owned clients, and runs the updown scripts of those that move."""

    def __init__(
        self, owned: OwnedClients, charon: CharonQueries, *, report: Callable[[Report], None]
    ) -> None:
        self._owned = owned
        self._charon = charon
        self._report = report
        self._scripts: Mapping[tuple[str, str], Script] = {}
        self._scripts_read_s = -inf
        self._children: dict[ClientId, dict[_Key, _Child]] = {}
        """The CHILD_SAs of owned clients that have a script, or may have one."""
        self._unlisted: dict[ClientId, None] = {}
        self._pause_s = _PAUSE_S
        self._jobs: deque[tuple[ClientId, _Child, bool]] = deque()
        """The CHILD_SAs whose scripts are due, each with True for `up`."""
        self._lister, self._runner = ParkingLot(), ParkingLot()
        owned.listen(self._follow)

    def charon_started(self) -> None:
        """Read charon's files again before they are next needed."""
        self._scripts_read_s = -inf

    def restored(self, client: ClientId) -> None:
        """Note that a client was imported into a restarted charon, which gave it a new reqid."""
        if (record := self._owned.record(client)) is not None:
            self._end(client, self._children.pop(client, {}).values(), is_deleted=False)
            self._track(record, needs_up=True, is_imported=True)

    def activated(self, client: ClientId) -> None:
        """Note that charon may now serve a client that moved here."""
        if client in self._unlisted:
            self._pause_s = _PAUSE_S
            self._lister.unpark_all()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._list)
            nursery.start_soon(self._run_jobs)

    def _follow(self, change: OwnedClientChanged) -> None:
        client, record = change.client, change.after
        if record is None:
            self._unlisted.pop(client, None)
            is_deleted = change.cause is OwnershipCause.DISCONNECTED
            self._end(client, self._children.pop(client, {}).values(), is_deleted=is_deleted)
        elif change.before is None:
            is_taken = change.cause is OwnershipCause.TAKEN_OVER
            self._track(record, needs_up=is_taken, is_imported=is_taken or bool(record.former_owners))
        elif change.before.state.children != record.state.children:
            self._track(record, needs_up=False, is_imported=False)

    def _track(self, record: ClientRecord, *, needs_up: bool, is_imported: bool) -> None:
        """Bring a client's CHILD_SAs in line with its record. The arguments apply to new CHILD_SAs."""
        known = self._children.get(record.client, {})
        children = self._children[record.client] = {
            key: known.pop(key, _Child(needs_up, is_imported))
            for key in dict.fromkeys(map(_key_of, record.state.children))
        }
        self._end(record.client, known.values(), is_deleted=True)
        if any(child.calls is None for child in children.values()):
            self._unlisted[record.client] = None
            self._pause_s = _PAUSE_S
            self._lister.unpark_all()

    def _end(self, client: ClientId, children: Iterable[_Child], *, is_deleted: bool) -> None:
        """Queue `down` for CHILD_SAs that are gone. `is_deleted`: charon deleted them, and ran it itself."""
        for child in children:
            if child.needs_up:
                child.needs_up = False
            elif child.calls is None:
                if not is_deleted and self._scripts:
                    self._fail(client, "`down` was skipped: the client left before charon had listed its SAs")
            elif child.calls and (
                not is_deleted or (child.is_imported and child.calls[0].script.is_stock_firewall)
            ):
                # For an imported SA, charon passes PLUTO_INTERFACE=unknown, with which the stock script
                # cannot find its firewall rules. Running that script again is harmless.
                self._queue(client, child, is_up=False)

    def _queue(self, client: ClientId, child: _Child, *, is_up: bool) -> None:
        if len(self._jobs) >= WAITING_MAX:
            self._fail(client, f"the script was skipped, because {WAITING_MAX} others are waiting")
            return
        self._jobs.append((client, child, is_up))
        self._runner.unpark_all()

    async def _list(self) -> None:
        """Learn the variables of new CHILD_SAs now, because charon no longer has them at `down`."""
        while True:
            while not self._unlisted:
                await self._lister.park()
            await trio.sleep(_PAUSE_S)
            began_s = trio.current_time()
            self._pause_s = min(2 * self._pause_s, _PAUSE_MAX_S)
            try:
                await self._list_once()
            except IkeDaemonError, KernelError:
                # charon's absence is reported elsewhere, and the clients stay queued.
                self._scripts_read_s = -inf
            listing_s = min(trio.current_time() - began_s, _LISTING_PER_CLIENT_MAX_S * len(self._children))
            await trio.sleep(_PAUSE_PER_LISTING * listing_s)
            if self._pause_s > _PAUSE_S:
                with trio.move_on_after(self._pause_s):
                    await self._lister.park()

    async def _list_once(self) -> None:
        if trio.current_time() - self._scripts_read_s >= _SCRIPTS_FRESH_S:
            self._scripts = await self._charon.scripts()
            self._scripts_read_s = trio.current_time()
        if not self._scripts:
            for client in self._unlisted:
                del self._children[client]
            self._unlisted.clear()
            return
        records = [record for record in map(self._owned.record, self._unlisted) if record is not None]
        listed = await self._charon.established({record.state.ike_sa.spis for record in records})
        for record in records:
            if (ike_sa := listed.get(record.state.ike_sa.spis)) is not None:
                self._learn(record, ike_sa, await interface_towards(record.state.ike_sa.remote.address))

    def _learn(self, record: ClientRecord, listed: ViciMessage, interface: str | None) -> None:
        """Build the calls for a client's listed CHILD_SAs, and queue `up` where it is needed."""
        client, ike_sa = record.client, record.state.ike_sa
        children = self._children.get(client, {})
        by_spi = {
            text(each, "spi-in"): each
            for each in subsections(subsections(listed).get("child-sas", {})).values()
        }
        for child_sa in record.state.children:
            child, listed_child = children.get(_key_of(child_sa)), by_spi.get(f"{child_sa.inbound_spi:08x}")
            if child is None or child.calls is not None or listed_child is None:
                continue
            name = text(listed_child, "name")
            script = self._scripts.get((ike_sa.connection, name)) or self._scripts.get(("", name))
            child.calls = ()
            if script is not None:
                child.calls = tuple(
                    calls_for(
                        script,
                        ike_sa,
                        child_sa,
                        listed_ike_sa=listed,
                        listed_child=listed_child,
                        interface=interface,
                    )
                )
                if child.needs_up:
                    self._queue(client, child, is_up=True)
        if all(child.calls is not None for child in children.values()):
            self._unlisted.pop(client, None)
            self._pause_s = _PAUSE_S

    async def _run_jobs(self) -> None:
        while True:
            while not self._jobs:
                await self._runner.park()
            client, child, is_up = self._jobs.popleft()
            if is_up and not child.needs_up:
                # The client has left again.
                continue
            child.needs_up = False
            for call in child.calls or ():
                await self._call(client, call, is_up=is_up)

    async def _call(self, client: ClientId, call: UpdownCall, *, is_up: bool) -> None:
        environment = call.environment(is_up=is_up) | {"PATH": os.environ.get("PATH", os.defpath)}
        # As in charon, the shell reads the configured command, and nothing else.
        problem = await run_program(
            ("/bin/sh", "-c", call.script.command), timeout_s=TIMEOUT_S, environment=environment
        )
        what = f"{environment['PLUTO_VERB']} of `{call.script.command}`"
        if problem is None:
            self._report(Report(event="updown-run", client=client, detail=what))
        else:
            self._fail(client, f"{what}: {problem}")

    def _fail(self, client: ClientId, detail: str) -> None:
        self._report(Report(event="updown-failed", client=client, detail=detail))


def _key_of(child: ChildSa) -> _Key:
    return (child.name, child.local_selectors, child.remote_selectors)
