"""What serving.py may know about a takeover: read-only views of the gateway's state, for one decision.

A fact is looked up only if the decision gets that far, because thousands of clients ask in a failover.
"""

from dataclasses import dataclass
from enum import Enum, auto

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.contact import may_contact, may_contact_clients_of
from gossipsa.core.failover.state.part import FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.members import is_responsive, is_running
from gossipsa.core.replication.peer_index import may_be_one
from gossipsa.identifiers import GatewayInstance, GatewayName, IpAddress


class Step(Enum):
    """What a takeover is about to do."""

    QUEUE = auto()
    """Wait for its turn, or begin another attempt."""
    INSTALL = auto()
    """Claim the client, and install its SAs with their outbound traffic blocked."""
    FORWARD = auto()
    """Give an armed group its traffic, or send it redirects."""
    COMMIT = auto()
    """Own a client that has not answered."""

    @classmethod
    def after(cls, state: State) -> Step:
        """Return the step for which a single client in this state waits."""
        if state is State.REDIRECTING:
            return cls.COMMIT
        return cls.INSTALL if state in (State.CLAIMING, State.QUEUED, State.INSTALLING) else cls.QUEUE

    @property
    def sends(self) -> bool:
        """True if the client gets packets."""
        return self in (Step.FORWARD, Step.COMMIT)


@dataclass(kw_only=True)
class Facts:
    """What groups and single clients have in common. `AdvertisedAddresses` defines the address facts."""

    shared: FailoverDependencies
    step: Step
    now_ns: int
    owner: GatewayName
    is_released: bool
    address: IpAddress | None
    """The service address with which this gateway has claimed the clients."""

    @property
    def has_lost_address(self) -> bool:
        return self.address is not None and not self.shared.advertised_addresses.is_address_here(self.address)

    @property
    def is_sole_holder(self) -> bool:
        return self.address is not None and self.shared.advertised_addresses.is_held_alone(self.address)

    @property
    def is_address_reached(self) -> bool:
        return self.address is not None and self.shared.advertised_addresses.is_reached(self.address)

    @property
    def is_address_routed(self) -> bool:
        return self.address is not None and self.shared.advertised_addresses.is_routed(self.address)

    @property
    def may_serve_released(self) -> bool:
        return self.address is not None and self.shared.advertised_addresses.may_serve_released(self.address)

    @property
    def may_serve_unheard(self) -> bool:
        return self.address is not None and self.shared.advertised_addresses.may_serve_unheard(self.address)


@dataclass(kw_only=True)
class GroupFacts(Facts):
    """Armed clients of one owner and address, which have no contexts yet: see groups.py."""

    has_owner_returned: bool
    is_claim_refused: bool
    needs_answers: bool
    has_started: bool
    has_timed_out: bool
    has_tested_paths: bool
    """True if all rounds of path tests have gone unanswered."""

    @property
    def may_contact(self) -> bool:
        return may_contact_clients_of(
            self.owner, self.shared.isolation, are_released=self.is_released, now_ns=self.now_ns
        )

    @property
    def is_charon_down(self) -> bool:
        return self.shared.ike_daemon.is_stopped


class ClientFacts(Facts):
    """One client that is being taken over. `TakeoverAttempt` defines the attributes."""

    def __init__(self, shared: FailoverDependencies, context: ClientContext, step: Step, now_ns: int) -> None:
        attempt, redirect = context.attempt, context.attempt.redirect
        super().__init__(
            shared=shared,
            step=step,
            now_ns=now_ns,
            owner=attempt.owner,
            is_released=attempt.released,
            address=attempt.with_address,
        )
        self._context = context
        self._attempt = attempt
        self._addresses = shared.advertised_addresses
        self._copy = shared.store.peek(context.client)
        self.is_switchover = attempt.consented
        self.is_from_ticket = attempt.is_from_ticket
        self.is_in_crowd = attempt.is_in_crowd
        self.may_have_ended = attempt.may_have_ended
        self.has_reconnected = attempt.may_be_replaced
        self.has_failed_to_install = bool(attempt.failure)
        self.has_responded = redirect is not None and redirect.next_message_id > 0
        self.found_no_path = redirect is not None and redirect.lacks_path
        self.is_between_attempts = context.state in (State.REMOVING, State.HELD)

    # The owner

    @property
    def may_contact(self) -> bool:
        return may_contact(self._context, self.shared.isolation, now_ns=self.now_ns)

    @property
    def is_owner_alive(self) -> bool:
        """True for any instance of the owner. The next two facts are about the one that had the client."""
        return self.shared.peers.is_alive(self.owner)

    @property
    def is_owner_running(self) -> bool:
        return is_running(self.shared.peers, GatewayInstance(self.owner, self._attempt.base.boot))

    @property
    def is_owner_responsive(self) -> bool:
        return is_responsive(self.shared.peers, GatewayInstance(self.owner, self._attempt.base.boot))

    # The gateway address in the stored copy, which is known before any claim

    @property
    def lacks_address(self) -> bool:
        """True for a service address that this gateway could hold, but does not."""
        if self._copy is None or not self._addresses.binds_clients(self._copy.address):
            return False
        return not self._addresses.is_address_here(self._copy.address)

    @property
    def is_copy_routed(self) -> bool:
        return self._copy is not None and self._addresses.is_routed(self._copy.address)

    @property
    def does_address_answer(self) -> bool:
        return self._copy is not None and self._copy.address in self._addresses.answering()

    @property
    def is_address_used(self) -> bool:
        return self._copy is not None and self._addresses.is_used(self._copy.address)

    @property
    def has_waited_for_other_holder(self) -> bool:
        has_waited = self._context.state is State.WAITING and self._attempt.held_until_ns is not None
        return has_waited and self._copy is not None and self._addresses.has_other_holder(self._copy.address)

    # The exchange with the client

    @property
    def is_asked(self) -> bool:
        """True if a request has been sent, or can be sent now."""
        redirect = self._attempt.redirect
        return redirect is not None and bool(redirect.end_message_id or redirect.has_path)

    @property
    def silent_ns(self) -> int:
        """For how long the client has been contacted while this gateway alone held its address."""
        held_ns = self._attempt.redirecting.held_ns
        return 0 if held_ns is None else self.now_ns - held_ns

    # The record

    @property
    def is_outdated(self) -> bool:
        return self._attempt.is_outdated_by(self._copy)

    @property
    def has_later_connection(self) -> bool:
        """True if a connection that is served here, or was active later, has the same traffic."""
        record, replicator, store = self._attempt.record, self.shared.replicator, self.shared.store
        assert record is not None
        served = (each.record for each in map(replicator.get, replicator.index.of_peer(record.state)) if each)
        if any(may_be_one(each.state, record.state) for each in served):
            return True
        if replicator.index.with_any_address(record.virtual_addresses):
            return True
        rivals = [each for each in store.predecessors(record) if may_be_one(each.state, record.state)]
        rivals += [each for address in record.virtual_addresses for each in store.of_address(address)]
        return any(store.activity(each.client) > store.activity(record.client) for each in rivals)
