"""Keeps the client table in agreement with charon and the kernel, where events were missed or do not exist.

A listing delays charon's IKE exchanges, so it is rare on a large gateway. The comparison with the kernel is
cheap, because the daemon follows the SAs anyway. A difference there brings the next listing forward, and is
noted in the client's state only if that listing does not remove it.
"""

import logging
import math
from collections.abc import Mapping

import trio
from msgspec.structs import replace

from gossipsa.backends.batches import in_turns
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.reconciler.client_parts import children_in
from gossipsa.backends.strongswan.exporting.comparison import NO_IKE_SA, OTHER_PATH, on_other_path
from gossipsa.backends.strongswan.importing.listing import list_aside
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ESTABLISHED, ListedIkeSa
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import IkeSpis, Uncarried
lazy from gossipsa.backends.strongswan.exporting.follower import CharonFollower, CharonSession

logger = logging.getLogger(__name__)

ROUTINE_S, _ROUTINE_SHARE = 30.0, 0.002
"""The shortest interval between routine listings, and the largest share of time that they may take."""
_WANTED_S, _WANTED_SHARE = 0.5, 0.05
"""The same for listings that have a cause."""
KERNEL_S, _KERNEL_A_CLIENT_S = 5.0, 0.005
"""The interval between comparisons with the kernel, and what each client adds to it."""
_CONFIRM_S, _ORPHANED_S = 1.5, 30.0
_AFTER_IMPORTS_S = 3.0
_TICK_S = 0.25
_CLIENTS_A_TURN = 256


class Sweep:
    """Idle until `begin` or `want`: before the adoption, all of charon's clients would seem unknown."""

    def __init__(self, follower: CharonFollower, settings: CharonSettings) -> None:
        self._follower, self._table = follower, follower.table
        self._settings = settings
        self._due_s = math.inf
        self._earliest_s = self._kernel_due_s = -math.inf
        self._listings = 0
        self.has_unknown = False
        self._unlisted: dict[IkeSpis, float] = {}
        """Since when each IKE_SA has been missing from the listings."""
        self._sas: Mapping[SaId, KernelSa] = {}
        self._differing: dict[int, int] = {}
        """By inbound SPI, the number of listings before the CHILD_SA began to differ from the kernel."""

    def begin(self) -> None:
        self._due_s = min(self._due_s, trio.current_time() + ROUTINE_S)

    def want(self) -> None:
        """Bring the next listing forward."""
        self._due_s = -math.inf

    async def run(self) -> None:
        follower = self._follower
        while True:
            await trio.sleep(_TICK_S)
            if (follower.changing.locked() or follower.unread.is_behind) and math.isfinite(self._due_s):
                # A routine listing waits for the end of a takeover, or of a burst of connections.
                self._due_s = max(self._due_s, trio.current_time() + _AFTER_IMPORTS_S)
            try:
                if follower.is_up and trio.current_time() >= max(self._due_s, self._earliest_s):
                    await self._sweep(follower.session)
                if follower.is_up and await follower.unknown_keys.rekey(follower.session.commands):
                    self.want()
            except IkeDaemonError as error:
                logger.warning("cannot compare the records with charon's SAs, retrying: %s", error)

    async def compare_with_kernel(self, sas: Mapping[SaId, KernelSa]) -> None:
        """Take a reading of the kernel's SAs."""
        follower, differing, self._sas = self._follower, {}, sas
        follower.unknown_keys.counted(sas)
        if not follower.is_up or self._due_s == math.inf or trio.current_time() < self._kernel_due_s:
            return
        self._kernel_due_s = trio.current_time() + KERNEL_S + self._table.client_count * _KERNEL_A_CLIENT_S
        async for clients in in_turns(self._table.clients(), _CLIENTS_A_TURN):
            for client in clients:
                if client in follower.passive or (state := self._table.state(client)) is None:
                    continue
                parts = {part.inbound_spi: part for part in state.uncarried if part.what != OTHER_PATH}
                for spi in on_other_path(state, sas):
                    differing[spi] = self._differing.get(spi, self._listings)
                    if differing[spi] < self._listings:
                        parts.setdefault(spi, Uncarried(inbound_spi=spi, what=OTHER_PATH))
                    else:
                        self.want()
                        self._kernel_due_s = (
                            max(trio.current_time(), min(self._kernel_due_s, self._earliest_s)) + _CONFIRM_S
                        )
                if set(parts.values()) != set(state.uncarried):
                    follower.amend(client, replace(state, uncarried=tuple(parts.values())))
        self._differing = differing

    async def _sweep(self, session: CharonSession) -> None:
        follower, table = self._follower, self._table
        async with follower.changing:
            await follower.catch_up()
            revision, known = table.revision, table.ike_sas()
        listed = await self._list()
        async with follower.changing:
            if follower.session is not session:
                return
            await follower.take_listing(listed, revision=revision)
        self._listings += 1
        unknown = {
            spis
            for spis in listed.keys() - known - table.ike_sas()
            if listed[spis].ike_version == "2" and listed[spis].state == ESTABLISHED
        }
        self.has_unknown = bool(unknown)
        await follower.resync.run(session, listed, unknown)
        # An unlisted IKE_SA may have a successor that only the resync reveals.
        if not follower.resync.due:
            await self._drop_unlisted(listed, revision)
        if follower.resync.due or self._unlisted:
            self.want()
        follower.unknown_keys.forget_gone()

    async def _list(self) -> dict[IkeSpis, ListedIkeSa]:
        """List without the lock, and on a connection of its own, so that no takeover queues behind it."""
        settings, began_s = self._settings, trio.current_time()
        self._due_s = self._earliest_s = began_s + ROUTINE_S
        listed = await list_aside(settings)
        now_s = trio.current_time()
        # A stall of the host says nothing about the cost of a listing.
        took_s = min(now_s - began_s, len(listed) / 1_000)
        self._earliest_s = now_s + max(_WANTED_S, took_s / _WANTED_SHARE)
        self._due_s += max(0, took_s / _ROUTINE_SHARE - ROUTINE_S)
        return listed

    async def _drop_unlisted(self, listed: Mapping[IkeSpis, ListedIkeSa], revision: int) -> None:
        """End the clients whose deletion was missed. One listing can miss an IKE_SA that is being created."""
        follower, table = self._follower, self._table
        suspects: list[ClientId] = []
        async for clients in in_turns(table.clients(), 4 * _CLIENTS_A_TURN):
            suspects += (client for client in clients if table.ike_sa_of(client) not in listed)
        unlisted = {
            spis: client
            for client in suspects
            if (spis := table.ike_sa_of(client)) and spis not in listed
            if client not in follower.passive and not table.has_changed(client, since=revision)
        }
        now_s, before = trio.current_time(), self._unlisted
        self._unlisted = {spis: before.get(spis, now_s) for spis in unlisted}
        for spis in unlisted.keys() & before.keys():
            state = table.state(unlisted[spis])
            if state and now_s - before[spis] < _ORPHANED_S and children_in(self._sas, state):
                # A deletion takes the kernel's SAs with it, so this session has not ended.
                if not state.uncarried:
                    lack = Uncarried(inbound_spi=0, what=NO_IKE_SA)
                    follower.amend(unlisted[spis], replace(state, uncarried=(lack,)))
            else:
                del self._unlisted[spis]
                follower.ike_sa_lost(spis)
