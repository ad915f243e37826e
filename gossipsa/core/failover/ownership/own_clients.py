"""The owner's side: keeps the records of owned clients in step with the IKE daemon and the kernel."""

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.ownership.connections import Connections, has_spoken
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.virtual_ips.address_book import AddressBook
from gossipsa.core.failover.virtual_ips.route_generations import route_of
from gossipsa.core.model.effects import CloseWindow, RestoreClient, RouteClient, UnblockClient
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.failover_messages import Claim, CloseWindows
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import ClientState, SaCounters

_ADOPTION_GRACE_NS = 2_000_000_000
"""Changes that the IKE daemon reports this soon after an adoption may have happened before it."""


class OwnClients(FailoverComponent):
    """Creates, updates and deletes the records of the clients that this gateway serves."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        coordinator: Coordinator,
        conflicts: Conflicts,
        connections: Connections,
        address_book: AddressBook,
    ) -> None:
        super().__init__(shared)
        self._coordinator = coordinator
        self._conflicts = conflicts
        self._connections = connections
        self._address_book = address_book
        self.has_seen_ike_daemon = False
        """True once an IKE daemon has been up during this instance. A later one lacks the clients."""

    def changed(
        self,
        client: ClientId,
        state: ClientState,
        *,
        home: GatewayName | None = None,
        new_keys: frozenset[int] | None = None,
        now_ns: int,
    ) -> None:
        """Create or update a client's record from the complete state that the IKE daemon reports.

        Args:
            home: the gateway that the client first connected to, if it failed over to an earlier instance
                of this gateway. Its record is lost if no replica was up during the restart. Without the
                home, that gateway would lease the client's virtual IP again, and there would be no failback.
            new_keys: see `ClientChanged`, and formal/found_keys.pml.
        """
        context = self._contexts.ours(client)
        if context is None:
            if state.is_bare and (rival := self._rival_for_adopted(client)) is not None:
                self._store.drop(client, rival.epoch)
                self._conflicts.meet(self._connected(client, state, home, now_ns), rival, now_ns=now_ns)
                return
            if client in self._store or self._contexts.is_leaving(client):
                # The SAs belong to an uncommitted takeover, or to a former client that is being removed.
                return
            adopted = self._contexts.ours(self._replicator.index.with_ike_sa(state.ike_sa.spis))
            if adopted is not None and _is_just_adopted(adopted, now_ns):
                # This report predates the adoption. The IKE daemon now uses the adopted record's ID.
                return
            self._connected(client, state, home, now_ns)
            return
        if home is not None:
            self._replicator.restore_home(client, home)
        before = context.record
        added = {child.outbound_spi for child in state.children} - {key.outbound_spi for key in before.keys}
        is_adopted = _is_just_adopted(context, now_ns)
        if added and new_keys is not None:
            is_adopted = not added <= new_keys
        if self._replicator.change(client, state, is_adopted=is_adopted) is None:
            return
        # The gateway has sent no request, so the client created this CHILD_SA: it has just connected, and
        # charon reported the IKE_SA first.
        is_first = before.state.is_bare and not state.is_bare and not state.ike_sa.message_id_initiator
        if has_spoken(before.state, state):
            self._conflicts.hear(context, now_ns=now_ns)
            self._connections.spoke(context, now_ns=now_ns)
        elif is_first:
            self._conflicts.hear(context, now_ns=now_ns)
        if context.installed.unusable and _has_replaced(context.installed.unusable, state):
            self._unblock(context)
        if (
            before.state.children == state.children
            and before.virtual_addresses == context.record.virtual_addresses
        ):
            return
        context.installed.owes_child &= not added
        if added and not is_first:
            self._outbox.report("client-rekeyed", client=client)
        if before.virtual_addresses != context.record.virtual_addresses:
            # charon reports the virtual IPs after the IKE_SA.
            self._address_book.check(context.record)
        if _routed_networks(before.state) != _routed_networks(state):
            self._outbox.do(route_of(context.record))
            # mark: stale-block-removed
            if (
                before.adopted_ike_sa is not None
                and not before.state.children
                and not context.installed.unusable
            ):
                # The previous instance may have left an outbound block, whose selectors are known only now.
                self._outbox.do(UnblockClient(client=client, state=state))

    def deleted(self, client: ClientId, reason: EndReason | None) -> None:
        """Forget a client whose IKE_SA was deleted by either side, and withdraw its routes.

        Args:
            reason: None for a duplicate, whose session continues under another client ID.
        """
        context = self._contexts.ours(client)
        if context is not None:
            self._unblock(context)
            record = self._contexts.disown(context)
            self._outbox.report_gone(record, reason)
            self._outbox.do(RouteClient(client=client, state=record.state, present=False))

    def counters_read(self, counters: tuple[SaCounters, ...], *, now_ns: int) -> None:
        """Store the kernel's counters. Packets received since the last reading show that a client is here."""
        by_client: dict[ClientId, list[SaCounters]] = {}
        for entry in counters:
            # Several clients can have one inbound SPI. Each record picks its entries by outbound SPI.
            for client in self._replicator.index.all_with_inbound_spi(entry.inbound_spi):
                by_client.setdefault(client, []).append(entry)
        for client, entries in by_client.items():
            if self._replicator.update_counters(client, tuple(entries)) and (
                context := self._contexts.ours(client)
            ):
                context.evidence.accepted_ns = now_ns
                self._conflicts.hear(context, now_ns=now_ns)

    def ike_daemon_started(self, *, resumed: bool, now_ns: int) -> None:
        """Restore all owned clients from their records if the IKE daemon has restarted without them."""
        first, self.has_seen_ike_daemon = not self.has_seen_ike_daemon, True
        self._outbox.report("ike-daemon-started", detail="resumed" if resumed else "anew")
        if first or resumed:
            return
        self._coordinator.ike_daemon_restarted()
        self._backlog.begin(self._restore, self._replicator.clients(), now_ns=now_ns)

    def _restore(self, client: ClientId, _: int) -> None:
        context = self._contexts.ours(client)
        if context is not None:
            record = context.record
            context.installed.owes_child |= record.state.lacks_keys and record.state.is_bare
            self._outbox.do(RestoreClient(client=client, epoch=record.epoch, state=record.state))

    def hear_claim(self, sender: GatewayInstance, message: Claim, *, now_ns: int) -> None:
        """Handle claims for owned clients. Their sender believes that the owner is dead."""
        for claim in message.claims:
            context = self._contexts.ours(claim.client)
            if context is not None:
                self._conflicts.hear_claim(context, Rival(sender.gateway, claim.epoch), now_ns=now_ns)

    def hear_close_windows(self, sender: GatewayInstance, message: CloseWindows) -> None:
        """Advance the replay windows of owned clients to cover packets that another gateway has received.

        The counters are accepted from the former owner, and from a replica if the client uses a service
        address, which that replica may have held for a while.
        """
        for update in message.updates:
            context = self._contexts.ours(update.client)
            if context is None:
                continue
            if context.evidence.former == sender:
                context.evidence.former = None
            elif sender not in context.owned.copies or not self._advertised_addresses.moves_with_address(
                context.record
            ):
                continue
            self._replicator.update_counters(update.client, update.counters)
            context.evidence.closed = context.record.counters
            self._outbox.do(
                CloseWindow(client=update.client, state=context.record.state, counters=update.counters)
            )

    def _rival_for_adopted(self, client: ClientId) -> Rival | None:
        """Return the live owner of a client whose session the previous instance has left in the IKE daemon.

        That instance may have taken the client over without being able to say so. Only the client's traffic
        can show which session it uses.
        """
        copy = self._store.peek(client)
        if copy is None or copy.owner == self._me.gateway or not self._peers.is_live(copy.owner):
            return None
        if self._contexts.is_being_taken(client) or self._contexts.is_leaving(client):
            return None
        return Rival(copy.owner, copy.epoch, is_same=True)

    def _connected(
        self, client: ClientId, state: ClientState, home: GatewayName | None, now_ns: int
    ) -> ClientContext:
        context = self._contexts.create(client, state, home=home)
        if not state.is_bare:
            # A client without known CHILD_SAs may predate this instance, and need not have sent anything.
            self._conflicts.hear(context, now_ns=now_ns)
        self._outbox.report_connected(context.record)
        self._address_book.check(context.record)
        # Add the route before the client's former connection, which has the same address, is removed.
        self._outbox.do(RouteClient(client=client, state=state, present=True))
        self._outbox.do(UnblockClient(client=client, state=state))
        return context

    def _unblock(self, context: ClientContext) -> None:
        """Lift the outbound block, if there is one, once the keys without a lane are replaced or deleted."""
        if context.installed.unusable:
            # mark: unusable-keys-replaced
            context.installed.unusable = frozenset()
            self._outbox.do(UnblockClient(client=context.client, state=context.record.state))


def _is_just_adopted(context: ClientContext, now_ns: int) -> bool:
    adopted_ns = context.installed.adopted_ns
    return adopted_ns is not None and now_ns - adopted_ns < _ADOPTION_GRACE_NS


def _routed_networks(state: ClientState) -> frozenset[object]:
    """Return the virtual IPs and remote traffic selectors, which determine the client's routes."""
    selectors = (selector for child in state.children for selector in child.remote_selectors)
    return frozenset((*state.ike_sa.virtual_addresses, *selectors))


def _has_replaced(unusable: frozenset[int], state: ClientState) -> bool:
    """True if every CHILD_SA with one of these outbound SPIs is gone, or has a successor.

    A CHILD_SA that the client deleted before the takeover is never rekeyed, so being gone must count too.
    But a virtual IP without any CHILD_SA has no IPsec policy, so it stays blocked until there is a new one.
    """
    if not state.children and state.ike_sa.virtual_addresses:
        return False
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
