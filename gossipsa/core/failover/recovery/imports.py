"""Tracks the owned clients that the IKE daemon lacks, and acts when their import keeps failing (rule R15).

Such a client may have traffic, but nothing answers its IKE requests. The driver keeps trying. Meanwhile the
client goes to a replica, alone or with its service address. If that is not possible, it is told to reconnect.
"""

from collections.abc import Iterable
from itertools import islice

import msgspec

from gossipsa.core.failover.recovery.adoption import Adoption
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import REMEMBERED_MAX
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.takeover.last_resort import LastResort
from gossipsa.core.model.failover_messages import AskImports, TellImports
from gossipsa.identifiers import ClientId, GatewayInstance, IpAddress

_S = 1_000_000_000
_RECONNECT_NS = 60 * _S
"""How long a client with traffic is left alone after the driver has reported its failing import."""
_REPLICA_NS = 3 * _S
"""How long a client without SAs waits for a replica before this gateway takes it over again."""
_REVIEWED_AT_ONCE = 256


class _Failure(msgspec.Struct):
    since_ns: int
    reason: str
    is_retried: bool


class Imports(FailoverComponent):
    """Knows which clients the IKE daemon lacks, and tells their former owners."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        adoption: Adoption,
        last_resort: LastResort,
    ) -> None:
        super().__init__(shared)
        self._adoption = adoption
        self._last_resort = last_resort
        self._failures: dict[ClientId, _Failure] = {}
        self._empty_since_ns: int | None = None
        """When the IKE daemon has restarted, until it has its first client."""

    # The driver's inputs

    def awaited(self, clients: Iterable[ClientId]) -> None:
        """Note clients that only the kernel carries."""
        self._contexts.kernel_only.update(clients)

    def ike_daemon_restarted(self, *, now_ns: int) -> None:
        self.awaited(self._replicator.clients())
        self._empty_since_ns = now_ns

    def imported(self, client: ClientId) -> None:
        self._empty_since_ns = None
        self.removed(client)
        self._contexts.refused_imports.pop(client, None)

    def removed(self, client: ClientId) -> None:
        self._contexts.kernel_only.discard(client)
        self._failures.pop(client, None)

    def failed(self, context: ClientContext, reason: str, *, is_retried: bool, now_ns: int) -> None:
        """Handle the failed import or restore of an owned client."""
        self._failures[context.client] = _Failure(now_ns, reason, is_retried)
        refused = self._contexts.refused_imports
        refused[context.client] = None
        if len(refused) > REMEMBERED_MAX:
            del refused[next(iter(refused))]
        if not is_retried:
            self._adoption.lost(context.client, context.record.epoch, is_here=True)

    # Former owners

    def hear_question(self, sender: GatewayInstance, message: AskImports) -> None:
        if not self._adoption.has_settled or self._adoption.is_settling:
            return
        imported, unknown = [], []
        for version in message.versions:
            client = version.client
            if (context := self._contexts.ours(client)) is None:
                if client not in self._store and client not in self._shared.departures:
                    unknown.append(version)
            elif self._ike_daemon.is_stopped:
                self._return_if_stuck(context, sender)
            elif context.record.epoch > version.epoch and not self._contexts.is_lacking(client):
                imported.append(version)
        if imported or unknown:
            self._outbox.send(sender.gateway, TellImports(imported=tuple(imported), unknown=tuple(unknown)))

    def _return_if_stuck(self, context: ClientContext, former: GatewayInstance) -> None:
        """Release a client if this gateway's evacuation has no target, because the former owner drains."""
        standbys = self._standbys(context)
        if not self._peers.is_draining(self._me.gateway):
            # The IKE daemon may only be restarting.
            return
        if former not in standbys:
            # The client would lose its SAs here, and the former owner could not install them.
            return
        if any(self._peers.takes_clients(each.gateway) for each in standbys):
            # A switchover to that standby keeps the client's traffic.
            return
        if self._advertised_addresses.is_service_address(context.ike_sa.local.address):
            # The client can only return together with its address.
            return
        self._adoption.lost(context.client, context.record.epoch)

    # Failing imports

    def review(self, *, now_ns: int) -> None:
        """Take the next step for a batch of failing imports. Call once a second."""
        addresses = dict.fromkeys(self._last_resort.failing_addresses(now_ns=now_ns))
        for address in filter(self._lacks_all, dict.fromkeys(self._unrestored_addresses(now_ns))):
            self._notifications.restores_overdue(address, now_ns)
        for client in tuple(islice(self._failures, _REVIEWED_AT_ONCE)):
            failure = self._failures.pop(client)
            if (context := self._contexts.ours(client)) is None:
                continue
            self._failures[client] = failure
            address, waited_ns = context.ike_sa.local.address, now_ns - failure.since_ns
            if not failure.is_retried:
                if waited_ns >= _REPLICA_NS and not context.owned.copies and self._ike_daemon.is_running:
                    self._adoption.release(context)
            elif waited_ns >= _RECONNECT_NS and self._reconnect(context, failure, now_ns):
                continue
            elif self._advertised_addresses.is_address_here(address):
                addresses[address] = None
            elif self._standbys(context) or not self._replicator.keeps_copies:
                self._adoption.lost(client, context.record.epoch, is_here=True)
        for address in filter(self._lacks_all, addresses):
            self._notifications.imports_failing(address, now_ns)

    def _lacks_all(self, address: IpAddress) -> bool:
        group = map(self._replicator.index.at, self._shared.settings.addresses.members(address))
        return all(self._contexts.is_lacking(client) for clients in group for client in clients)

    def _unrestored_addresses(self, now_ns: int) -> Iterable[IpAddress]:
        """An IKE daemon that has restarted without its configuration serves no better than a dead one."""
        if not self._contexts.kernel_only:
            self._empty_since_ns = None
        since_ns, limit_ns = self._empty_since_ns, self._settings.ike_daemon_absence_ns
        if since_ns is None or not 0 < limit_ns <= now_ns - since_ns:
            return ()
        contexts = filter(
            None, map(self._contexts.ours, islice(self._replicator.clients(), _REVIEWED_AT_ONCE))
        )
        return filter(
            self._advertised_addresses.is_address_here, (it.ike_sa.local.address for it in contexts)
        )

    def is_failing(self, context: ClientContext) -> bool:
        return context.is_ours and context.client in self._failures

    def _reconnect(self, context: ClientContext, failure: _Failure, now_ns: int) -> bool:
        why = f"the IKE daemon cannot import it: {failure.reason}"
        return self._last_resort.reconnect(context, why, applies=self.is_failing, now_ns=now_ns)

    def _standbys(self, context: ClientContext) -> list[GatewayInstance]:
        return [each for each in context.owned.standbys() if not context.owned.copies[each].is_unchecked]
