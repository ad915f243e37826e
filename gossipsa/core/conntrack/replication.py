"""Copies the flows of each client from its owner to its replicas.

Flows travel beside the record, never in it: no takeover and no record waits for them. A replica gets a
client's flows once it has acknowledged the record, first all of them and then the changes.
"""

from collections.abc import Iterable, Mapping
from functools import partial

from gossipsa.core.conntrack.delivery import FlowDelivery
from gossipsa.core.conntrack.forwarded import UnclaimedFlows
from gossipsa.core.conntrack.installing import FlowInstalls
from gossipsa.core.conntrack.losses import Loss, Losses
from gossipsa.core.conntrack.scope import FlowScope, clients_of
from gossipsa.core.conntrack.table import ClientFlows, FlowTable
from gossipsa.core.model.flows import AcknowledgeFlows, Flow, FlowUpdate, UpdateFlows
from gossipsa.core.model.inputs import (
    FlowInput,
    FlowListingBegan,
    FlowListingEnded,
    FlowsChanged,
    FlowsEnabled,
)
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import AddressSettings
from gossipsa.core.replication.client_networks import outer_tuple
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.timers import Backlog
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState

_SWEPT_AT_ONCE = 1_024
"""Clients checked each second for whether their record still exists."""


class FlowReplication:
    """Both sides of the replication of flows.

    Attributes:
        table: the flows that this gateway knows.
    """

    def __init__(
        self,
        *,
        addresses: AddressSettings,
        peers: Members,
        replicator: Replicator,
        store: RecordStore,
        outbox: Outbox,
    ) -> None:
        self._addresses = addresses
        self._peers = peers
        self._replicator = replicator
        self._store = store
        self._outbox = outbox
        self.table = FlowTable()
        self._installs = FlowInstalls(
            self.table, replicator=replicator, store=store, outbox=outbox, addresses=self._addresses
        )
        self._losses = Losses(outbox)
        self._nat_addresses: Mapping[IpAddress, tuple[IpAddress, ...]] = {}
        self._deliveries: dict[GatewayInstance, FlowDelivery] = {}
        self._number = 0
        """The number of the last `UpdateFlows` message."""
        self._listed: dict[ClientId, set[bytes] | None] = {}
        """The clients that were owned when a listing began, with the flows that have been reported since."""
        self._comparing = Backlog()
        self._unclaimed = UnclaimedFlows()
        self._to_sweep: list[ClientId] = []

    def handle(self, event: FlowInput) -> None:
        """Handle an input from the driver."""
        match event:
            case FlowsEnabled():
                self.table.per_client_max = event.per_client_max
                self._nat_addresses = event.nat_addresses
            case FlowsChanged(flows=flows, ended=ended):
                self._add_all(flows)
                for flow in ended:
                    self._unclaimed.take(flow.reply)
                    for owned in self._owners_of(flow):
                        self._end(owned, flow.original)
            case FlowListingBegan():
                self._unclaimed = UnclaimedFlows()
                self._listed, self._comparing = dict.fromkeys(self._replicator.clients()), Backlog()
            case FlowListingEnded():
                self._comparing.begin(self._end_unlisted, self._listed, now_ns=0)

    def hear(self, sender: GatewayInstance, message: UpdateFlows | AcknowledgeFlows) -> None:
        """Handle another gateway's message."""
        if isinstance(message, UpdateFlows):
            incomplete = [update.client for update in message.updates if not self._apply(sender, update)]
            answer = AcknowledgeFlows(number=message.number, incomplete=tuple(incomplete))
            self._outbox.send(sender.gateway, answer)
        elif (delivery := self._deliveries.get(sender)) is not None:
            delivery.acknowledged(message.number, message.incomplete)

    def records_acknowledged(self, replica: GatewayInstance, clients: Iterable[ClientId]) -> None:
        """Send a replica the flows of the clients whose records it has just got."""
        for client in clients:
            if self._unclaimed:
                self._claim(client)
            if self.table.get(client) is None or (owned := self._replicator.get(client)) is None:
                continue
            for other, delivery in self._deliveries.items():
                if other not in owned.copies:
                    delivery.forget(client)
            if (queue := self._delivery_to(replica)) is not None:
                queue.note_copy(client, owned.record.epoch)

    def gateway_lost(self, name: GatewayName) -> None:
        """Drop the queue of a gateway that failed, left or restarted."""
        for replica in [each for each in self._deliveries if each.gateway == name]:
            del self._deliveries[replica]

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run, write the flows of arriving clients, and send changes to the replicas."""
        self._installs.follow_effects(now_ns=now_ns)
        self._comparing.resume(now_ns=now_ns)
        for replica, delivery in self._deliveries.items():
            message = delivery.take_message(self._number + 1, partial(self._current, replica), now_ns=now_ns)
            if message is not None:
                self._number += 1
                self._outbox.send(replica.gateway, message)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return self._comparing.next_deadline_ns(now_ns=now_ns)

    def every_second(self, *, now_ns: int) -> None:
        """Retransmit, report losses, and forget the flows of clients that are gone."""
        for delivery in self._deliveries.values():
            for update in delivery.take_lost(now_ns=now_ns):
                if delivery.has_answered and update.flows:
                    self._losses.add(Loss.UNDELIVERED, update.client, len(update.flows))
        self._losses.report(now_ns=now_ns)
        self._installs.delete_unused(now_ns=now_ns)
        self._to_sweep = self._to_sweep or self.table.clients()
        for _ in range(min(_SWEPT_AT_ONCE, len(self._to_sweep))):
            client = self._to_sweep.pop()
            if client not in self._replicator and client not in self._store:
                self._forget(client)

    def _forget(self, client: ClientId) -> None:
        known = self.table.open(client)
        # A client that reauthenticates keeps its addresses and connections, but gets a new ID.
        inherited = tuple(known.flows.values()) if known.epoch is None else ()
        self.table.forget(client)
        for delivery in self._deliveries.values():
            delivery.forget(client)
        self._add_all(inherited)

    # The owner's side

    def _owners_of(self, flow: Flow) -> list[OwnedRecord]:
        found = map(self._replicator.get, clients_of(flow, self._replicator.index))
        return [owned for owned in found if owned is not None]

    def _add_all(self, flows: Iterable[Flow]) -> None:
        for flow in flows:
            if not (owners := self._owners_of(flow)):
                self._unclaimed.add(flow)
            for owned in owners:
                self._add(owned, flow)

    def _claim(self, client: ClientId) -> None:
        """Add the flow of a client's tunnel, if it was reported before the client connected or roamed."""
        owned = self._replicator.get(client)
        if owned is not None and (flow := self._unclaimed.take(outer_tuple(owned.record.state))) is not None:
            self._add(owned, flow)

    def _add(self, owned: OwnedRecord, flow: Flow) -> None:
        client, state, original = owned.record.client, owned.record.state, flow.original
        known = self.table.open(client)
        known.epoch = None
        if client in self._listed:
            listed = self._listed[client] = self._listed[client] or set()
            listed.add(original)
        if known.flows.get(original) == flow:
            return
        if known.scope is None or known.scope_of is not state:
            known.scope, known.scope_of = self._scope(state), state
        is_admitted = known.scope.admits(flow)
        if is_admitted and self.table.put(known, flow):
            known.left_out.discard(original)
            self._note_change(owned, original)
        elif not is_admitted and flow.reply == outer_tuple(state):
            # The tunnel comes through an address that stays here, so it will not use this entry after a move.
            return
        elif original not in known.left_out:
            self._end(owned, original)
            self._losses.add(Loss.OWNER_FULL if is_admitted else Loss.FIXED_NAT, client)
            if len(known.left_out) < self.table.per_client_max:
                known.left_out.add(original)

    def _end_unlisted(self, client: ClientId, _: int) -> None:
        listed = self._listed.pop(client) or set()
        if (owned := self._replicator.get(client)) is not None and (known := self.table.get(client)):
            for original in sorted({*known.flows, *known.left_out} - listed):
                self._end(owned, original)

    def _end(self, owned: OwnedRecord, original: bytes) -> None:
        known = self.table.get(owned.record.client)
        if known is not None:
            known.left_out.discard(original)
            if self.table.remove(known, original):
                self._note_change(owned, original)

    def _note_change(self, owned: OwnedRecord, original: bytes) -> None:
        for replica in owned.copies:
            if (delivery := self._delivery_to(replica)) is not None:
                delivery.note_change(owned.record.client, original)

    def _delivery_to(self, replica: GatewayInstance) -> FlowDelivery | None:
        """Return the queue for a replica; None if it is gone, or its release must not be sent flows."""
        delivery, name = self._deliveries.get(replica), replica.gateway
        if delivery is None and self._peers.is_live(name):
            delivery = self._deliveries[replica] = FlowDelivery(changes_max=2 * self.table.per_client_max)
        return delivery

    def _current(
        self, replica: GatewayInstance, client: ClientId
    ) -> tuple[Epoch, Mapping[bytes, Flow]] | None:
        owned, known = self._replicator.get(client), self.table.get(client)
        copy = owned.copies.get(replica) if owned is not None else None
        if owned is None or known is None or copy is None or not copy.acknowledged:
            return None
        return owned.record.epoch, known.flows

    # The replica's side

    def _apply(self, sender: GatewayInstance, update: FlowUpdate) -> bool:
        """Store an update from the client's owner. Return False if earlier updates are missing."""
        copy = self._store.peek(update.client)
        is_from_owner = copy is not None and (copy.owner, copy.epoch) == (sender.gateway, update.epoch)
        if copy is None or not is_from_owner or not self.table.per_client_max:
            return True
        known = self.table.open(update.client)
        if update.replaces:
            self.table.clear(known)
            known.epoch = update.epoch
        if known.scope is None or known.scope_of is not copy.data:
            known.scope, known.scope_of = self._scope(copy.unpack().state), copy.data
        for original in update.ended:
            self.table.remove(known, original)
        self._store_flows(update, known, known.scope)
        return known.epoch == update.epoch

    def _store_flows(self, update: FlowUpdate, known: ClientFlows, scope: FlowScope) -> None:
        for flow in update.flows:
            if not (flow.is_open and scope.admits(flow)):
                self._losses.add(Loss.OUT_OF_SCOPE, update.client)
            elif not self.table.put(known, flow):
                self._losses.add(Loss.REPLICA_FULL, update.client)

    def _scope(self, state: ClientState) -> FlowScope:
        is_at_service_address = self._addresses.can_hold(state.ike_sa.local.address)
        return FlowScope(state, self._nat_addresses, is_at_service_address=is_at_service_address)
