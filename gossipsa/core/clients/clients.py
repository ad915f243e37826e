"""The entry point for all that a gateway does for clients: replication, takeovers and planned moves.

The work is done by the parts that `parts.py` constructs. They get timers, end-of-run work and membership
changes through `part_table.py`, inputs through `input_router.py`, other gateways' messages through
`message_router.py`, and the notifications of lower layers through `notification_router.py`.
"""

from collections import Counter
from collections.abc import Callable, Iterator
from random import Random

from gossipsa.core.clients.input_router import InputRouter
from gossipsa.core.clients.message_router import route_message
from gossipsa.core.clients.part_table import schedule_parts
from gossipsa.core.clients.parts import Parts
from gossipsa.core.clients.scheduler import ChangedMember, Membership, Step
from gossipsa.core.failover.repair.unserved_clients import UnservedClients
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.serving import Reason
from gossipsa.core.model import inputs
from gossipsa.core.model.members import Members
from gossipsa.core.model.outbox import Outbox, StateMessage
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.settings import GatewaySettings
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.tickets.given_keys import GivenKeys
from gossipsa.identifiers import BootId, ClientId, GatewayInstance, GatewayName
from gossipsa.wire.keyring import Keyring


class Clients:
    """Replication and failover behind one interface. Effects and messages go to the outbox.

    Args:
        given_keys: shared with replica placement.
    """

    def __init__(
        self,
        *,
        me: GatewayInstance,
        settings: GatewaySettings,
        keyring: Keyring,
        peers: Members,
        given_keys: GivenKeys,
        outbox: Outbox,
        random: Random,
        entropy: Callable[[int], bytes],
        unix_ms: Callable[[], int],
        redirected_owners: tuple[GatewayInstance, ...],
    ) -> None:
        self.final_releases = 0
        """How often `release_silent` has been called."""
        parts = self._parts = Parts(
            me=me,
            settings=settings,
            keyring=keyring,
            peers=peers,
            given_keys=given_keys,
            outbox=outbox,
            random=random,
            entropy=entropy,
            unix_ms=unix_ms,
            redirected_owners=redirected_owners,
        )
        self._scheduler = schedule_parts(parts)
        self._inputs = InputRouter(parts)
        self._is_draining = False
        self.store = parts.store
        self.ended = parts.ended
        self.replicator = parts.replicator
        self.service_addresses = parts.service_addresses
        self.uplink = parts.uplink
        self.protection = parts.protection
        self.flows = parts.flows.table
        self.fitness = parts.eligibility

    def __len__(self) -> int:
        """The number of records here: own clients, plus copies of other gateways' clients."""
        return len(self._parts.store) + len(self._parts.replicator)

    @property
    def has_started(self) -> bool:
        return self._parts.adoption.has_started

    @property
    def has_settled(self) -> bool:
        """True once it is known which clients the previous instance left on this host."""
        return self._parts.adoption.has_settled

    @property
    def has_backlog(self) -> bool:
        """True while a job on many clients has batches left."""
        return bool(self._parts.backlog)

    @property
    def address_clashes(self) -> tuple[str, ...]:
        """The virtual IPs that an own client currently shares with another client."""
        return self._parts.address_book.clashes()

    @property
    def moving(self) -> int:
        """The number of own clients in a planned move, or queued for one."""
        return len(self._parts.switchovers)

    def is_unconfirmed(self, client: ClientId) -> bool:
        """True for a former client that no other gateway's IKE daemon is known to have."""
        return self._parts.replicator.is_released(client) or self._parts.departures.is_unconfirmed(client)

    def takeover_state(self, client: ClientId) -> State | None:
        """Return the state of a client's takeover, or None if it is not being taken over."""
        return self._parts.coordinator.state_of(client)

    def why_not_served(self, client: ClientId, *, now_ns: int) -> Reason | None:
        """Return what keeps a client's takeover from its next step, if anything."""
        return self._parts.coordinator.why_not_served(client, now_ns=now_ns)

    def takeover_states(self) -> Iterator[tuple[ClientId, State]]:
        """Return every client that is being taken over, with its state."""
        return self._parts.coordinator.states()

    def failed_takeovers(self) -> list[ClientId]:
        """Return the clients whose takeover has failed at least once, and is being retried."""
        takeovers = self._parts.contexts.takeovers()
        return [context.client for context in takeovers if context.attempt.has_failed]

    def sleepers(self) -> dict[ClientId, State]:
        """Return the clients of routed addresses whose takeovers only wait for them to send."""
        return self._parts.coordinator.sleepers()

    def count_armed(self) -> dict[str, int]:
        """Count the armed copies by owner, without clients that this host still looks for or removes."""
        parts = self._parts
        is_recovering = not parts.adoption.has_settled or parts.adoption.is_settling
        return {} if is_recovering else parts.arming.counts(without=parts.removals.releasing)

    def count_takeovers(self) -> Counter[State]:
        """Count the clients in each takeover state."""
        return self._parts.coordinator.count_states()

    @property
    def short_of_copies(self) -> int:
        """How many own clients have fewer acknowledged copies than they should have."""
        return len(self._parts.replicator.lack)

    def nat_of(self, owned: OwnedRecord) -> str:
        """Return `ClientStatus.nat` for an own client."""
        return self._parts.protection.nat_of(owned)

    def start(self, inherited: tuple[ClientRecord, ...], *, is_alone: bool, now_ns: int) -> None:
        """Begin to recover the previous instance's clients. `is_alone`: there is no gateway to ask."""
        self._parts.ages.was_member = not is_alone
        self._parts.adoption.start(inherited, is_alone=is_alone, now_ns=now_ns)
        self._parts.service_addresses.start(now_ns=now_ns)

    @property
    def not_served(self) -> UnservedClients:
        return self._parts.unserved_clients

    def resume(self, now_ns: int) -> None:
        """Handle a stall, which either the clock or another gateway's suspicion has shown."""
        self._parts.service_addresses.resume(now_ns)
        self._parts.stalled_deletions.resume(now_ns)
        self._parts.unserved_clients.exchanges.resume(now_ns)

    def stalled(self, late_ns: int) -> None:
        """Give other gateways more time to answer, because the event loop stalled for `late_ns`."""
        self._parts.adoption.stalled(late_ns)

    def handle(self, event: inputs.Input, *, now_ns: int) -> None:
        """Handle an input about clients from the IKE daemon, the kernel or the operator."""
        self._inputs.handle(event, now_ns=now_ns)

    def hear(self, sender: GatewayInstance, message: StateMessage, *, now_ns: int) -> None:
        """Handle another gateway's message about clients or service addresses."""
        route_message(self._parts, sender, message, is_draining=self._is_draining, now_ns=now_ns)

    def drain(self, *, draining: bool, now_ns: int) -> None:
        """Start or stop draining: moving all clients away and declining offered ones."""
        self._is_draining = draining
        self._parts.service_addresses.drain(draining=draining)
        if draining:
            self._parts.switchovers.forget_failures(now_ns=now_ns)
        self._parts.planned_moves.drain(draining=draining, now_ns=now_ns)

    def prepare_stop(self, *, is_stopping: bool, now_ns: int) -> None:
        """Note whether the drain precedes a stop of the IKE daemon, and so cannot wait for later retries."""
        self._parts.planned_moves.prepare_stop(is_stopping=is_stopping, now_ns=now_ns)
        self._parts.service_addresses.review_now(now_ns=now_ns)

    def release_silent(self, *, now_ns: int) -> None:
        """End the drain before a stop: see `PlannedMoves.release_silent`."""
        self.final_releases += 1
        self._parts.planned_moves.release_silent(self._parts.adoption.release, now_ns=now_ns)

    def evacuate(self, *, is_faulty: bool) -> None:
        """Note whether the gateway is unable to serve. Its drain then waits for nothing."""
        self._parts.service_addresses.evacuate(is_faulty=is_faulty)
        self._parts.freezes.is_urgent = is_faulty

    def reconnect_unprotected(self, *, is_wanted: bool) -> None:
        """Choose whether a drain tells the clients that it cannot move to reconnect."""
        self._parts.planned_moves.reconnects = is_wanted

    def leave(self, *, now_ns: int) -> None:
        """End this gateway's takeovers and begin no more reclaims, because it is about to leave the mesh."""
        self._parts.coordinator.leave(now_ns=now_ns)
        self._parts.reclaim.leave()
        self._parts.departures.end_all()
        self._parts.lane_sharing.leave()

    def drop_copies(self, *, now_ns: int) -> None:
        """Drop all copies: this gateway may no longer take over other gateways' clients."""
        # This gateway is out of the mesh, so these drops say nothing about the clients.
        on_drop, self.store.on_drop = self.store.on_drop, None
        self._parts.departures.end_all()
        self._parts.stored_copies.drop_all(now_ns=now_ns)
        self._parts.tickets.stop_resuming()
        self.store.on_drop = on_drop

    # Membership changes: `Membership` says what each means.

    def gateway_joined(self, name: GatewayName, *, live: int) -> None:
        """See `Membership.JOINED`. `live` is the number of live members."""
        self._scheduler.notify(Membership.JOINED, ChangedMember(name, live=live))

    def gateway_alive(self, name: GatewayName, *, now_ns: int) -> None:
        self._scheduler.notify(Membership.ALIVE, ChangedMember(name, now_ns))

    def gateway_suspected(self, name: GatewayName, *, now_ns: int) -> None:
        self._scheduler.notify(Membership.SUSPECTED, ChangedMember(name, now_ns))

    def gateway_lost(self, name: GatewayName, *, now_ns: int) -> None:
        self._scheduler.notify(Membership.LOST, ChangedMember(name, now_ns))

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        self._scheduler.notify(Membership.FAILED, ChangedMember(name, now_ns))

    def gateway_left(self, name: GatewayName, *, now_ns: int) -> None:
        self._scheduler.notify(Membership.LEFT, ChangedMember(name, now_ns))

    def gateway_unreachable(self, name: GatewayName, *, now_ns: int) -> None:
        """Handle a member that is silent because the mesh has expelled this gateway. Take nothing over."""
        self.gateway_left(name, now_ns=now_ns)
        self.service_addresses.stop_watching(name, now_ns=now_ns)

    def gateway_restarted(self, name: GatewayName, boot: BootId, *, live: int, now_ns: int) -> None:
        """See `Membership.RESTARTED`. `boot` identifies the new instance."""
        self._scheduler.notify(Membership.RESTARTED, ChangedMember(name, now_ns, live, boot))

    # Time

    def tick(self, *, now_ns: int) -> None:
        """Run the timers that are due."""
        self.service_addresses.advance(now_ns)
        self._scheduler.run(Step.TIMER, now_ns=now_ns)

    def tell_addresses(self, *, now_ns: int) -> None:
        """Run the work that is done about once a second, such as advertising virtual IPs."""
        self._scheduler.run(Step.EVERY_SECOND, now_ns=now_ns)

    def finish(self, *, has_joined: bool, now_ns: int) -> None:
        """End a run of the core. `has_joined`: this gateway has learned all members of the mesh."""
        self._parts.has_joined = has_joined
        self.service_addresses.advance(now_ns)
        self._scheduler.run(Step.PREPARE, Step.START, Step.REPLICATE, Step.SEND, now_ns=now_ns)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        """Return when `tick` must be called next, or None if nothing is waiting for a time."""
        return self._scheduler.next_deadline_ns(now_ns=now_ns)
