"""The clients that this gateway serves, as its IKE daemon and its kernel tell of them."""

from __future__ import annotations

from collections.abc import Callable

from gossipsa.core.failover.client_context import ClientContext, Rival
from gossipsa.core.failover.conflict import Conflicts
from gossipsa.core.failover.connections import Connections, has_spoken
from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.route_generations import route_of
from gossipsa.core.model.effects import CloseWindow, RestoreClient, RouteClient, UnblockClient
from gossipsa.core.model.failover_messages import Claim, CloseWindows
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import ClientState, SaCounters

_FINDING_NS = 2_000_000_000
"""What the IKE daemon tells sooner after a client was adopted may have happened before."""


class OwnClients(FailoverComponent):
    """Makes records of them, and keeps those up to date.

    Args:
        leased: hears of a client that our IKE daemon has given virtual addresses.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        coordinator: Coordinator,
        conflicts: Conflicts,
        connections: Connections,
        leased: Callable[[ClientRecord], None],
    ) -> None:
        super().__init__(shared)
        self._coordinator = coordinator
        self._conflicts = conflicts
        self._connections = connections
        self._leased = leased
        self.has_seen_ike_daemon = False
        """True if one has been up since our own start: another one lacks its clients."""

    def changed(
        self, client: ClientId, state: ClientState, *, home: GatewayName | None = None, now_ns: int
    ) -> None:
        """Create or update a client's record from the complete state that the IKE daemon reports.

        Args:
            home: the gateway that the client first connected to, if it failed over to an earlier instance
                of this gateway. Its record is lost if no replica was up during the restart. Without the
                home, that gateway would lease the client's virtual IP again, and there would be no failback.
        """
        case = self._contexts.ours(client)
        if case is None:
            if client in self._store or self._contexts.is_leaving(client):
                # Put into our IKE daemon by a takeover that the client has not answered, or not yet gone.
                return
            self._connected(client, state, home, now_ns)
            return
        if home is not None:
            self._replicator.restore_home(client, home)
        before = case.record
        is_found = case.installed.found_ns is not None and now_ns - case.installed.found_ns < _FINDING_NS
        if self._replicator.change(client, state, is_found=is_found) is None:
            return
        if has_spoken(before.state, state):
            self._conflicts.hear(case, now_ns=now_ns)
            self._connections.spoke(case, now_ns=now_ns)
        elif before.state.is_bare and not state.is_bare and not state.ike_sa.message_id_initiator:
            # Nobody has asked it for that: it has just connected, and charon tells of its IKE_SA first.
            self._conflicts.hear(case, now_ns=now_ns)
        if case.installed.unusable and _has_replaced(case.installed.unusable, state):
            self._unblock(case)
        if (
            before.state.children == state.children
            and before.virtual_addresses == case.record.virtual_addresses
        ):
            return
        known = {key.outbound_spi for key in before.keys}
        if any(key.outbound_spi not in known for key in case.record.keys):
            self._outbox.report("client-rekeyed", client=client)
        if before.virtual_addresses != case.record.virtual_addresses:
            # Charon tells of them after the client.
            self._leased(case.record)
        if _behind(before.state) != _behind(state):
            self._outbox.do(route_of(case.record))
            # mark: stale-block-removed
            if before.found_ike_sa is not None and not before.former_owners and not before.state.children:
                # An earlier boot may have left a block: only now it is known of what.
                self._outbox.do(UnblockClient(client=client, state=state))

    def deleted(self, client: ClientId) -> None:
        """Its IKE_SA was deleted by either side."""
        case = self._contexts.ours(client)
        if case is not None:
            self._unblock(case)
            record = self._contexts.disown(case)
            self._outbox.report("client-gone", client=client)
            self._outbox.do(RouteClient(client=client, state=record.state, present=False))

    def counters_read(self, counters: tuple[SaCounters, ...], *, now_ns: int) -> None:
        """The kernel's numbers. Those that arrived since the last reading are a sign of the client."""
        by_client: dict[ClientId, list[SaCounters]] = {}
        for entry in counters:
            # Each record takes those of its own outbound SPIs.
            for client in self._replicator.index.all_with_inbound_spi(entry.inbound_spi):
                by_client.setdefault(client, []).append(entry)
        for client, entries in by_client.items():
            if self._replicator.update_counters(client, tuple(entries)) and (
                case := self._contexts.ours(client)
            ):
                self._conflicts.hear(case, now_ns=now_ns)

    def ike_daemon_started(self, *, resumed: bool, now_ns: int) -> None:
        """One that died while we live has lost its clients: it gets them back from their records."""
        first, self.has_seen_ike_daemon = not self.has_seen_ike_daemon, True
        self._outbox.report("ike-daemon-started", detail="resumed" if resumed else "anew")
        if first or resumed:
            return
        self._coordinator.ike_daemon_began_anew()
        self._backlog.begin(self._restore, self._replicator.clients(), now_ns=now_ns)

    def _restore(self, client: ClientId, _: int) -> None:
        case = self._contexts.ours(client)
        if case is not None:
            record = case.record
            self._outbox.do(RestoreClient(client=client, epoch=record.epoch, state=record.state))

    def hear_claim(self, sender: GatewayInstance, message: Claim, *, now_ns: int) -> None:
        """Somebody takes us for dead."""
        for claim in message.claims:
            case = self._contexts.ours(claim.client)
            if case is not None:
                self._conflicts.hear_claim(case, Rival(sender.gateway, claim.epoch), now_ns=now_ns)

    def hear_close_windows(self, sender: GatewayInstance, message: CloseWindows) -> None:
        """The last numbers of clients that are ours: from the former owner, which was not dead, or from a
        replica that had their service address for a while."""
        for update in message.updates:
            case = self._contexts.ours(update.client)
            if case is None:
                continue
            if case.whereabouts.former == sender:
                case.whereabouts.former_owner_reported()
            elif sender not in case.owned.copies or not self._advertised_addresses.moves_with_address(
                case.record
            ):
                continue
            self._replicator.update_counters(update.client, update.counters)
            self._outbox.do(
                CloseWindow(client=update.client, state=case.record.state, counters=update.counters)
            )

    def _connected(self, client: ClientId, state: ClientState, home: GatewayName | None, now_ns: int) -> None:
        case = self._contexts.create(client, state, home=home)
        if not state.is_bare:
            # Else it may have been there before us, and have said nothing yet.
            self._conflicts.hear(case, now_ns=now_ns)
        self._outbox.report("client-connected", client=client)
        self._leased(case.record)
        # Before the client's former connection is taken out, which has the same address.
        self._outbox.do(RouteClient(client=client, state=state, present=True))
        self._outbox.do(UnblockClient(client=client, state=state))

    def _unblock(self, case: ClientContext) -> None:
        """Keys of which we had no number are replaced, or gone."""
        if case.installed.unusable:
            # mark: unusable-keys-replaced
            case.installed.unblock_keys()
            self._outbox.do(UnblockClient(client=case.client, state=case.record.state))


def _behind(state: ClientState) -> frozenset[object]:
    """What is sent to the client."""
    selectors = (selector for child in state.children for selector in child.remote_selectors)
    return frozenset((*state.ike_sa.virtual_addresses, *selectors))


def _has_replaced(unusable: frozenset[int], state: ClientState) -> bool:
    """True if every CHILD_SA with one of these outbound SPIs is gone, or has another one beside it.

    The client may have deleted it before it came to us, and then it is never rekeyed.
    """
    replaced = {
        (child.local_selectors, child.remote_selectors)
        for child in state.children
        if child.outbound_spi not in unusable
    }
    return all(
        (child.local_selectors, child.remote_selectors) in replaced
        for child in state.children
        if child.outbound_spi in unusable
    )
