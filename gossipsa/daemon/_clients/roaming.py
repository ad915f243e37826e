"""Lists the IKE_SAs of each service address in the filter that keeps roaming clients there."""

from __future__ import annotations

from collections.abc import Callable

import trio

from gossipsa.backends.kernel._roaming_filter import LEASE_S, Group, RoamingFilter
from gossipsa.core.model.effects import OwnedClientChanged, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.daemon._clients.owned_clients import OwnedClients
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId

_PAUSE_S = 0.2
"""Lets changes gather."""


class RoamingClients:
    """Follows the owned clients. Those at the gateway's own addresses are not filtered."""

    def __init__(
        self, settings: GatewaySettings, owned: OwnedClients, *, report: Callable[[Report], None]
    ) -> None:
        self._settings = settings
        self._owned = owned
        self._report = report
        self._ike_sas: dict[Group, dict[ClientId, bytes]] = {}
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
                wanted = {group: frozenset(each.values()) for group, each in self._ike_sas.items()}
                try:
                    await trio.to_thread.run_sync(kernel.write, wanted)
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
        for clients in self._ike_sas.values():
            if clients.pop(change.client, None):
                self._changed.set()
        if change.after is not None:
            self._add(change.after)

    def _add(self, record: ClientRecord) -> None:
        settings, spis, local = self._settings, record.state.ike_sa.spis, record.state.ike_sa.local.address
        if settings.addresses.can_hold(local) and local not in settings.local_ike_addresses:
            clients = self._ike_sas.setdefault(settings.addresses.members(local), {})
            clients[record.client] = spis.initiator + spis.responder
            self._changed.set()
