"""Lists the IKE_SAs of each service address in the filter that keeps roaming clients there."""

from collections import Counter
from collections.abc import Callable

import trio

from gossipsa.backends.kernel.roaming_filter import LEASE_S, Group, RoamingFilter
from gossipsa.core.model.effects import OwnedClientChanged, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId

_PAUSE_S = 0.2
"""Lets changes gather."""
_PREPARED_MAX = 8
"""The rules for so many configured groups are encoded at startup, rather than during a takeover."""


class RoamingClients:
    """Follows the owned clients. Those at the gateway's own addresses are not filtered."""

    def __init__(
        self, settings: GatewaySettings, owned: OwnedClients, *, report: Callable[[Report], None]
    ) -> None:
        self._settings = settings
        self._owned = owned
        self._report = report
        self._ike_sas: dict[ClientId, tuple[Group, bytes]] = {}
        self._users: Counter[tuple[Group, bytes]] = Counter()
        """After a restart, two client IDs can briefly have the same IKE_SA."""
        self._changes: dict[Group, dict[bytes, bool]] = {
            settings.addresses.members(each): {} for each in settings.addresses.named[:_PREPARED_MAX]
        }
        self._changed = trio.Event()

    async def run(self) -> None:
        """Run until cancelled, and then delete the filter."""
        kernel, problem = RoamingFilter(), ""
        for record in self._owned.records():
            self._add(record)
        self._owned.listen(self._follow)
        try:
            while True:
                self._changed = trio.Event()
                changes, self._changes = self._changes, {}
                try:
                    await trio.to_thread.run_sync(kernel.write, changes)
                except KernelError as error:
                    if str(error) != problem:
                        problem = str(error)
                        self._report(Report(event="freeze-failed", detail=problem))
                await trio.sleep(_PAUSE_S)
                with trio.move_on_after(LEASE_S / 3):
                    await self._changed.wait()
        finally:
            with trio.CancelScope(shield=True):
                await trio.to_thread.run_sync(kernel.delete)

    def _follow(self, change: OwnedClientChanged) -> None:
        if change.before is not None and change.after is not None:
            old, new = change.before.state.ike_sa, change.after.state.ike_sa
            if (old.spis, old.local) == (new.spis, new.local):
                return
        if (listed := self._ike_sas.pop(change.client, None)) is not None:
            self._count(listed, -1)
        if change.after is not None:
            self._add(change.after)

    def _add(self, record: ClientRecord) -> None:
        settings, spis, local = self._settings, record.state.ike_sa.spis, record.state.ike_sa.local.address
        if settings.addresses.can_hold(local) and local not in settings.local_ike_addresses:
            listed = (settings.addresses.members(local), spis.initiator + spis.responder)
            self._ike_sas[record.client] = listed
            self._count(listed, 1)

    def _count(self, listed: tuple[Group, bytes], users: int) -> None:
        self._users[listed] += users
        if not self._users[listed]:
            del self._users[listed]
        group, spis = listed
        self._changes.setdefault(group, {})[spis] = listed in self._users
        self._changed.set()
