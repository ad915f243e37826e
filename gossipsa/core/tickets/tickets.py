"""Routes messages from client agents and gateways to the owner's side or the standby's side of tickets."""

from collections.abc import Callable

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.rekeying import Rekeying
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.model.inputs import HeardOfTicket
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.ticket_datagrams import FetchTicket, Resume, StandBy, open_clear
from gossipsa.core.model.ticket_messages import AskForTicketKey, GiveTicketKey
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.core.tickets.given_keys import KEY_LIFE_NS, GivenKeys
from gossipsa.core.tickets.issuing import TicketOffice
from gossipsa.core.tickets.resuming import PresentedTickets
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, Endpoint, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.wire.keyring import Keyring

_S = 1_000_000_000
_CHECK_NS = 2 * _S
"""A waking client has retransmitted its liveness check twice by then, and the new owner has answered it."""


class Tickets:
    """Issues tickets to our own clients, and resumes those of dead gateways.

    Args:
        given_keys, standing_by: shared with the components that monitor other gateways.
    """

    def __init__(
        self,
        *,
        me: GatewayInstance,
        keyring: Keyring,
        peers: Members,
        given_keys: GivenKeys,
        standing_by: StandingBy,
        store: RecordStore,
        contexts: ClientContexts,
        replicator: Replicator,
        coordinator: Coordinator,
        rekeying: Rekeying,
        outbox: Outbox,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._keyring = keyring
        self._given_keys = given_keys
        self._standing_by = standing_by
        self._outbox = outbox
        self.office = TicketOffice(
            me=me,
            peers=peers,
            keyring=keyring,
            contexts=contexts,
            rekeying=rekeying,
            replicator=replicator,
            outbox=outbox,
            entropy=entropy,
        )
        self._presented = PresentedTickets(
            me=me,
            peers=peers,
            given_keys=given_keys,
            standing_by=standing_by,
            store=store,
            replicator=replicator,
            coordinator=coordinator,
            outbox=outbox,
            entropy=entropy,
        )

    def handle(self, event: HeardOfTicket, *, now_ns: int) -> ClientId | None:
        """Handle a datagram from a client agent. Returns the client if it added a new record here."""
        datagram = event.datagram
        if datagram.kind is FetchTicket:
            self.office.hear(datagram, event.source, event.destination, now_ns=now_ns)
            return None
        match open_clear(datagram):
            case StandBy() as message:
                self._presented.stand_by(message, event, now_ns=now_ns)
            case Resume() as message:
                return self._presented.resume(message, event, now_ns=now_ns)
        return None

    def hear(self, sender: GatewayInstance, message: AskForTicketKey | GiveTicketKey, *, now_ns: int) -> None:
        """Handle another gateway's request for a ticket key, or its answer to ours."""
        if isinstance(message, GiveTicketKey):
            self.office.hear_key(sender.gateway, message, now_ns=now_ns)
            return
        key = self._given_keys.give(sender, now_ns=now_ns)
        if key is not None:
            self._outbox.send(sender.gateway, GiveTicketKey(key=key, lifetime_s=KEY_LIFE_NS // _S))

    def clients_with_tickets(self) -> tuple[ClientId, ...]:
        """The clients that may have a ticket from us."""
        return self.office.clients_with_tickets()

    def waking_until_ns(self, remote: Endpoint, spis: IkeSpis) -> int:
        """Return until when a client that has just woken up may be repeating a liveness check, or 0."""
        standing = self._standing_by.get((remote, spis))
        return standing.heard_ns + _CHECK_NS if standing is not None and standing.is_overdue else 0

    def gateway_alive(self, name: GatewayName) -> None:
        self._presented.gateway_alive(name)

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        self._presented.gateway_suspected(name, now_ns=now_ns)

    def gateway_lost(self, name: GatewayName) -> None:
        """Handle a gateway that failed, left or was expelled."""
        self.office.gateway_lost(name)
        if name not in self._keyring:
            self._given_keys.forget(name)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        """Ask a dead gateway's clients for their tickets. Call after `gateway_lost`."""
        self.office.gateway_failed(name, now_ns=now_ns)
        self._presented.gateway_failed(name, now_ns=now_ns)

    def gateway_restarted(self, name: GatewayName) -> None:
        self.office.gateway_restarted(name)
        self._standing_by.owner_restarted(name)

    def stop_resuming(self) -> None:
        """Stop accepting tickets, by forgetting the keys that decrypt them."""
        self._given_keys.forget_all()

    def tick(self, *, now_ns: int) -> None:
        """Send the due key requests, prompts and ticket requests."""
        self.office.tick(now_ns=now_ns)
        self._presented.tick(now_ns=now_ns)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        return earliest(self.office.next_deadline_ns(), self._presented.next_deadline_ns(now_ns=now_ns))

    def forget_old(self, *, now_ns: int) -> None:
        """Expire keys, keepalives and unused records, and check for revocations. Call once a second."""
        self.office.look_around(now_ns=now_ns)
        self._given_keys.forget_old(now_ns=now_ns)
        if self._keyring.own_refusal() is not None:
            self._presented.forget_all(now_ns=now_ns)
        self._standing_by.forget_old(now_ns=now_ns)
        self._presented.forget_superfluous(now_ns=now_ns)
