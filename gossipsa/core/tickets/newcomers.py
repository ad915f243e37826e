"""In a mesh without copies, announces to all gateways each client that did not connect here directly.

Normally a replica notices when two gateways serve the same client, and notifies them. Without replicas, these
conflicts would never be resolved:

- Two gateways took the client over by its ticket, on different sides of a partition. Each would notify only
  the former owner. If the later one has died, the earlier one reclaims the client when the later one
  restarts.
- gossipsa restarted while the IKE daemon kept serving the client. No record was returned, so the client has a
  new ID. A stalled former owner still knows it by the old ID. That gateway matches the client by its IKE_SA
  or, since that may have been rekeyed, by digests of the peer.
- After such a restart, another gateway is redirecting the client by an old ticket. That gateway yields,
  because the client is being served.

A gateway is sent all such clients when it joins, and then each new one.
"""

from itertools import islice

from gossipsa.core.failover.ownership.conflict import Conflicts
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.recovery.adoption import ADOPTED_WITHIN_NS
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.switchover.reclaim import Reclaim
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, RecordVersion
from gossipsa.core.model.ticket_messages import PEER_KEYS_MAX, AcknowledgeAdopted, ReportAdopted, TicketClient
from gossipsa.core.replication.peer_index import peer_keys
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName

_REPEAT_NS = 1_000_000_000


class Newcomers(FailoverComponent):
    """Announces our own such clients, and checks other gateways' announcements for conflicts."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        announcer: Announcer,
        conflicts: Conflicts,
        connections: Connections,
        reclaim: Reclaim,
    ) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._announcer = announcer
        self._conflicts = conflicts
        self._connections = connections
        self._reclaim = reclaim
        self._ends_ns: int | None = None
        """When the IKE daemon will have reported all clients from before our start."""
        self._found: dict[ClientId, None] = {}
        self._unacknowledged: dict[GatewayName, dict[ClientId, None]] = {}
        """For each gateway, the clients whose announcement it has not acknowledged."""
        self._bare: dict[ClientId, None] = {}
        """Clients announced by their IKE_SA alone, because the IKE daemon has not reported their networks
        yet. It never does for a client that has moved elsewhere."""
        self._due_ns = 0

    def connected(self, client: ClientId, *, now_ns: int) -> None:
        """Announce a client that the IKE daemon has newly reported, if it may predate this instance."""
        if self._replicator.keeps_copies:
            return
        if self._ends_ns is None:
            self._ends_ns = now_ns + ADOPTED_WITHIN_NS
        context = self._contexts.ours(client)
        if context is not None and (now_ns < self._ends_ns or context.record.adopted_ike_sa is not None):
            self._found[client] = None
            self._announce(client)

    def came(self, client: ClientId) -> None:
        """Announce a client that we own under a new epoch, if it was recovered from its ticket.

        Such a client has its old ID, and a gateway that serves it under another ID may have announced that
        too early for us to compare.
        """
        context = self._contexts.ours(client)
        if self._replicator.keeps_copies or context is None or context.installed.adopted_ns is None:
            return
        # mark: ticket-client-announced
        if client not in self._found:
            self._found[client] = None
            self._announce(client)

    def _announce(self, client: ClientId) -> None:
        for name in self._peers.live():
            if name != self._me.gateway:
                self._unacknowledged.setdefault(name, {})[client] = None

    def gateway_joined(self, name: GatewayName) -> None:
        """Announce our adopted and taken-over clients to a gateway that is new or has returned."""
        if self._replicator.keeps_copies:
            return
        self._found = {client: None for client in self._found if client in self._replicator}
        if self._found:
            self._unacknowledged[name] = dict(self._found)
        for context in self._contexts.all_ours():
            if context.record.former_owners:
                # Gateways that were live at the time of the takeover were notified then.
                # mark: ticket-owners-meet
                self._announcer.tell(name, context.client)

    def gateway_restarted(self, other: GatewayInstance, *, now_ns: int) -> None:
        """Reclaim clients that the gateway's previous instance may have redirected by ticket after we did.

        It may have died before announcing that. Clients that have a new IKE_SA, or whose packets still reach
        us, are not reclaimed.
        """
        for context in self._contexts.all_ours() if not self._replicator.keeps_copies else ():
            taken = context.evidence.taken
            if (
                taken is not None
                and taken.is_from_ticket
                and taken.owner != other.gateway
                and taken.state.ike_sa.spis == context.ike_sa.spis
            ):
                # mark: second-ticket-redirect-reclaimed
                self._reclaim.left_to_us(context.client, other, now_ns=now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Repeat announcements to live gateways until they are acknowledged."""
        if not (self._unacknowledged or self._bare) or now_ns < self._due_ns:
            return
        self._due_ns = now_ns + _REPEAT_NS
        for client in tuple(self._bare):
            context = self._contexts.ours(client)
            if context is None or peer_keys(context.record.state):
                del self._bare[client]
                self._announce(client)
        for name, clients in tuple(self._unacknowledged.items()):
            if not self._peers.is_live(name):
                # The gateway is sent everything again when it rejoins.
                clients.clear()
            if told := self._describe(clients):
                self._outbox.send(name, ReportAdopted(clients=told))
            if not clients:
                del self._unacknowledged[name]

    def next_deadline_ns(self) -> int | None:
        return self._due_ns if self._unacknowledged or self._bare else None

    def hear(
        self, sender: GatewayInstance, message: ReportAdopted | AcknowledgeAdopted, *, now_ns: int
    ) -> None:
        """Handle another gateway's announcement, or its acknowledgement of ours."""
        if isinstance(message, AcknowledgeAdopted):
            unacknowledged = self._unacknowledged.get(sender.gateway, {})
            for client in message.clients:
                unacknowledged.pop(client, None)
            return
        for found in message.clients:
            if found.version.epoch.boot == sender.boot:
                self._yield_to(sender, found, now_ns)
                # mark: adopted-client-compared
                self._compare(sender, found, now_ns)
        clients = tuple(found.version.client for found in message.clients)
        self._outbox.send(sender.gateway, AcknowledgeAdopted(clients=clients))

    def _describe(self, clients: dict[ClientId, None]) -> tuple[TicketClient, ...]:
        """Describe as many clients as fit in a message, and drop those no longer ours from `clients`."""
        told = []
        for client in tuple(islice(clients, CLIENTS_A_MESSAGE_MAX)):
            context = self._contexts.ours(client)
            if context is None:
                del clients[client]
                continue
            state = context.record.state
            peer = peer_keys(state)[:PEER_KEYS_MAX]
            if not peer:
                # mark: site-without-networks-announced
                self._bare[client] = None
            told.append(
                TicketClient(
                    version=RecordVersion.of(context.record),
                    ike_sa=state.ike_sa.spis,
                    next_message_id=state.ike_sa.message_id_initiator,
                    peer=peer,
                )
            )
        return tuple(told)

    def _yield_to(self, sender: GatewayInstance, found: TicketClient, now_ns: int) -> None:
        """Abort our takeover if it uses a ticket from the sender's previous instance for this client."""
        record = self._store.of_ike_sa(found.ike_sa)
        if record is None or record.owner != sender.gateway:
            return
        # The ID is the same unless the IKE_SA was rekeyed, and two instances' first epochs are in any order.
        if record.client == found.version.client and record.epoch.boot == sender.boot:
            return
        self._takeovers.leave_to_twin(record.client, sender.gateway, found.version)
        # mark: ticket-copy-dropped
        self._takeovers.drop_copy(record.client, record.epoch, now_ns=now_ns)

    def _compare(self, sender: GatewayInstance, found: TicketClient, now_ns: int) -> None:
        """Start conflict resolution if we also serve the announced client, under any ID."""
        index, other = self._replicator.index, found.version.client
        if other in self._replicator:
            # The sender adopted the client from an old ticket. Under one ID, the epochs can be compared.
            # mark: adopter-told-of-owner
            self._announcer.tell(sender.gateway, other)
        same = index.with_ike_sa(found.ike_sa)
        for client in dict.fromkeys((*(() if same is None else (same,)), *index.with_any_key(found.peer))):
            context = self._contexts.ours(client)
            if context is None or client == other:
                continue
            is_same = client == same
            if not is_same and (
                not _may_be_one(context, found.peer) or self._connections.may_both_live(context, other)
            ):
                continue
            ike_sa = context.ike_sa
            if is_same and (found.next_message_id, found.version.epoch) < (
                ike_sa.message_id_initiator,
                context.record.epoch,
            ):
                # Message IDs are used once, so the gateway with the higher one served the client later.
                self._unacknowledged.setdefault(sender.gateway, {})[client] = None
                self._due_ns = now_ns
                continue
            epoch = Epoch.above(context.record.epoch.counter, sender.boot)
            rival = Rival(
                sender.gateway, epoch, connection=found.version, is_same=is_same, is_unproven=not is_same
            )
            self._conflicts.meet(context, rival, now_ns=now_ns)


def _may_be_one(context: ClientContext, peer: tuple[bytes, ...]) -> bool:
    """See `peer_index.may_be_one`."""
    keys, others = set(peer_keys(context.record.state)), set(peer)
    return keys <= others or others <= keys
