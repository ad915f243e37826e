"""Where there are no copies: whoever has a client that did not connect there says so to all others.

With copies, a replica finds out when two gateways believe that they serve one client, and tells them. Without
any, two would go on believing it for ever:

- Both took the client by its ticket, in two parts of a mesh. They know to tell its former owner, nobody else.
  If the later one died, the first one calls the client back when that has begun anew.
- gossipsa began anew beside an IKE daemon that had gone on with the client. No record came back, and so the
  client has a new id. A gateway from which it was taken, and which stood still, knows it by another one. It
  finds the client by IKE_SA, or by digests of the peer, since the IKE_SA may have been rekeyed.
- The same, while another gateway calls the client by its ticket, and so by the id that it had. That one gives
  way: the client is served.

Each gateway is told when it is met, of all that have come, and then of each that comes.
"""

from __future__ import annotations

from itertools import islice

from gossipsa.core.failover.adoption import FOUND_WITHIN_NS
from gossipsa.core.failover.announcer import Announcer
from gossipsa.core.failover.client_context import ClientContext, Rival
from gossipsa.core.failover.conflict import Conflicts
from gossipsa.core.failover.connections import Connections
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.reclaim import Reclaim
from gossipsa.core.failover.takeovers import Takeovers
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, RecordVersion
from gossipsa.core.model.ticket_messages import PEER_KEYS_MAX, AcknowledgeFound, TellOfFound, TicketClient
from gossipsa.core.replication.peer_index import peer_keys
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName

_REPEAT_NS = 1_000_000_000


class Newcomers(FailoverComponent):
    """Tells of our own, and hears of those of others."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        announcer: Announcer,
        conflicts: Conflicts,
        connections: Connections,
        calls_back: Reclaim,
    ) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._announcer = announcer
        self._conflicts = conflicts
        self._connections = connections
        self._reclaim = calls_back
        self._ends_ns: int | None = None
        """When there is nothing more to find."""
        self._found: dict[ClientId, None] = {}
        self._untold: dict[GatewayName, dict[ClientId, None]] = {}
        """By gateway, those of `_found`."""
        self._bare: dict[ClientId, None] = {}
        """Those that were told of by their IKE_SA alone: the IKE daemon has yet to tell what lies behind
        them, and never does of one that is elsewhere."""
        self._due_ns = 0

    def connected(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon has told of a client that is new to us."""
        if self._replicator.keeps_copies:
            return
        if self._ends_ns is None:
            self._ends_ns = now_ns + FOUND_WITHIN_NS
        case = self._contexts.ours(client)
        if case is not None and (now_ns < self._ends_ns or case.record.found_ike_sa is not None):
            self._found[client] = None
            self._tell_all(client)

    def came(self, client: ClientId) -> None:
        """A client is ours under a new epoch. One that was found again by its ticket has its old id, and
        whoever has it under another one may have told us before."""
        case = self._contexts.ours(client)
        if self._replicator.keeps_copies or case is None or case.installed.found_ns is None:
            return
        # mark: ticket-client-announced
        if client not in self._found:
            self._found[client] = None
            self._tell_all(client)

    def _tell_all(self, client: ClientId) -> None:
        for name in self._peers.live():
            if name != self._me.gateway:
                self._untold.setdefault(name, {})[client] = None

    def gateway_joined(self, name: GatewayName) -> None:
        """It was unknown, failed or gone."""
        if self._replicator.keeps_copies:
            return
        self._found = {client: None for client in self._found if client in self._replicator}
        if self._found:
            self._untold[name] = dict(self._found)
        for case in self._contexts.all_ours():
            if case.record.former_owners:
                # Whoever lived when it came was told then.
                # mark: ticket-owners-meet
                self._announcer.tell(name, case.client)

    def gateway_restarted(self, other: GatewayInstance, *, now_ns: int) -> None:
        """Its earlier boot may have called clients by their tickets after we did, and told nobody. Those that
        have had no new IKE_SA since are called back, unless they are heard."""
        for case in self._contexts.all_ours() if not self._replicator.keeps_copies else ():
            taken = case.whereabouts.taken
            if (
                taken is not None
                and taken.is_brought
                and taken.owner != other.gateway
                and taken.state.ike_sa.spis == case.ike_sa.spis
            ):
                # mark: second-ticket-redirect-reclaimed
                self._reclaim.left_to_us(case.client, other, now_ns=now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Tells those who live, until they have heard it."""
        if not (self._untold or self._bare) or now_ns < self._due_ns:
            return
        self._due_ns = now_ns + _REPEAT_NS
        for client in tuple(self._bare):
            case = self._contexts.ours(client)
            if case is None or peer_keys(case.record.state):
                del self._bare[client]
                self._tell_all(client)
        for name, clients in tuple(self._untold.items()):
            if not self._peers.is_live(name):
                # It is met again.
                clients.clear()
            # Its level is known a moment after it was met.
            told = self._describe(clients) if self._peers.level(name) >= TellOfFound.NEW_AT else ()
            if told:
                self._outbox.send(name, TellOfFound(clients=told))
            if not clients:
                del self._untold[name]

    def next_deadline_ns(self) -> int | None:
        return self._due_ns if self._untold or self._bare else None

    def hear(self, sender: GatewayInstance, message: TellOfFound | AcknowledgeFound, *, now_ns: int) -> None:
        """What another gateway says."""
        if isinstance(message, AcknowledgeFound):
            untold = self._untold.get(sender.gateway, {})
            for client in message.clients:
                untold.pop(client, None)
            return
        for found in message.clients:
            if found.version.epoch.boot == sender.boot:
                self._give_way(sender, found, now_ns)
                # mark: found-client-compared
                self._compare(sender, found, now_ns)
        clients = tuple(found.version.client for found in message.clients)
        self._outbox.send(sender.gateway, AcknowledgeFound(clients=clients))

    def _describe(self, clients: dict[ClientId, None]) -> tuple[TicketClient, ...]:
        """The first of them; those that are gone are left out for good."""
        told = []
        for client in tuple(islice(clients, CLIENTS_A_MESSAGE_MAX)):
            case = self._contexts.ours(client)
            if case is None:
                del clients[client]
                continue
            state = case.record.state
            peer = peer_keys(state)[:PEER_KEYS_MAX]
            if not peer:
                # mark: site-without-networks-announced
                self._bare[client] = None
            told.append(
                TicketClient(
                    version=RecordVersion.of(case.record),
                    ike_sa=state.ike_sa.spis,
                    next_message_id=state.ike_sa.message_id_initiator,
                    peer=peer,
                )
            )
        return tuple(told)

    def _give_way(self, sender: GatewayInstance, found: TicketClient, now_ns: int) -> None:
        """Perhaps the client has brought us a ticket that an earlier boot of that gateway wrote."""
        record = self._store.of_ike_sa(found.ike_sa)
        if record is None or record.owner != sender.gateway or record.client == found.version.client:
            return
        self._takeovers.leave_to_twin(record.client, sender.gateway, found.version)
        # mark: ticket-copy-dropped
        self._takeovers.drop_copy(record.client, record.epoch, now_ns=now_ns)

    def _compare(self, sender: GatewayInstance, found: TicketClient, now_ns: int) -> None:
        """Perhaps we have the client too."""
        index, other = self._replicator.index, found.version.client
        same = index.with_ike_sa(found.ike_sa)
        for client in dict.fromkeys((*(() if same is None else (same,)), *index.with_any_key(found.peer))):
            case = self._contexts.ours(client)
            if case is None or client == other:
                continue
            is_same = client == same
            if not is_same and (
                not _may_be_one(case, found.peer) or self._connections.may_both_live(case, other)
            ):
                continue
            ike_sa = case.ike_sa
            if is_same and (found.next_message_id, found.version.epoch) < (
                ike_sa.message_id_initiator,
                case.record.epoch,
            ):
                # Each side takes a message ID once: the gateway that asked the client more had it later.
                self._untold.setdefault(sender.gateway, {})[client] = None
                self._due_ns = now_ns
                continue
            epoch = Epoch.above(case.record.epoch.counter, sender.boot)
            rival = Rival(sender.gateway, epoch, connection=found.version, is_same=is_same)
            self._conflicts.meet(case, rival, now_ns=now_ns)


def _may_be_one(case: ClientContext, peer: tuple[bytes, ...]) -> bool:
    """See `peer_index.may_be_one`."""
    keys, others = set(peer_keys(case.record.state)), set(peer)
    return keys <= others or others <= keys
