"""The joint rules: invariants on a client's state that hold whichever event changed it.

They are applied at the end of each run to every client that changed, so no event handler has to repeat them.

    J1  An owned client that this gateway no longer serves is released as soon as a replica has a copy.
    J2  A raised ceiling is used as soon as every replica has acknowledged it.
    J3  A silent client that also connected to a rival gets a liveness check once no takeover is running.
    J4  When a client arrives or its networks change, the peer's other connections are checked for staleness.
    J5  A copy that shares an owned client's IKE_SA is dropped, not taken over, and the client is reclaimed.
    J6  Former owners and replicas of a client are notified of each new epoch that this gateway starts.
    J7  An owned client of a service address is served only at the gateway that holds the address.
    J8  A client is rekeyed when one of its keys has no lanes left to grant to a replica.
    J9  A `ClientContext` is closed when it has no pending work.
"""

from gossipsa.core.failover.keys.numbers import RaisedCeilings
from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.recovery.adoption import Adoption
from gossipsa.core.failover.state.client_context import ClientContext, OthersClaims
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.switchover.reclaim import Reclaim
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.installing import message_ids_for
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.tickets.newcomers import Newcomers
from gossipsa.identifiers import ClientId, GatewayInstance


class JointRules(FailoverComponent):
    """Applies the joint rules, in three phases, because each phase creates work for later in the run."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        adoption: Adoption,
        announcer: Announcer,
        reclaim: Reclaim,
        ceilings: RaisedCeilings,
        connections: Connections,
        newcomers: Newcomers,
        rekeys: PacedRekeys,
    ) -> None:
        super().__init__(shared)
        self._adoption = adoption
        self._announcer = announcer
        self._reclaim = reclaim
        self._ceilings = ceilings
        self._connections = connections
        self._newcomers = newcomers
        self._rekeys = rekeys

    def before_slots(self, *, now_ns: int) -> None:
        """Apply J1 to J4, J7 and J9, before more clients are installed or offered."""
        for client in self._replicator.index.take_came():
            if (ours := self._contexts.ours(client)) is not None:
                self._connections.look_at_peer(ours, now_ns=now_ns)  # J4
        for context in self._contexts.take_changed():
            is_stranded = context.state is State.RECLAIMING and self._is_address_elsewhere(context)
            # The client's response would not arrive here. But a rekey during a partition may be known only
            # here, so the address's holder needs the record first. `PendingReleases` limits that wait.
            if is_stranded and self._advertised_addresses.is_copied_to_holder(context.owned):  # J7
                # mark: reclaimed-client-follows-address
                self._adoption.lost(context.client, context.record.epoch)
            self._adoption.release_if_lost(context)  # J1
            self._ceilings.use_known(context, now_ns)  # J2
            rival = context.evidence.to_ask
            if rival is not None and context.in_takeover is None:  # J3
                context.evidence.to_ask = None
                self._reclaim.ask(context, rival, now_ns=now_ns)
            if context.claims is not None and not self._is_of_copy(context.client, context.claims):
                context.claims = None
            self._contexts.close_if_over(context)  # J9

    def before_copies(self, *, now_ns: int) -> None:
        """Apply J5 to J7, before changed records are sent to the replicas."""
        for context in self._contexts.changed():
            if (twin := context.take_twin()) is not None:  # J5
                self._end_twin(twin, now_ns)
        for client in self._replicator.take_succeeded():
            if (ours := self._contexts.ours(client)) is not None:
                self._announcer.tell_former(client)  # J6
                # mark: adopted-client-announced
                self._newcomers.came(client)
                # mark: adopted-client-follows-address
                if self._is_address_elsewhere(ours):  # J7
                    self._adoption.lost(client, ours.record.epoch)

    def after_copies(self, *, now_ns: int) -> None:
        """Apply J8, once it is known which lanes the replicas were granted."""
        for client in self._replicator.take_short_of_lanes():
            if (ours := self._contexts.ours(client)) is not None and not ours.is_contested:  # J8
                self._rekeys.schedule(client, now_ns=now_ns)

    def _is_address_elsewhere(self, context: ClientContext) -> bool:
        return self._advertised_addresses.has_left(context.ike_sa.local.address)

    def _end_twin(self, twin: ClientRecord, now_ns: int) -> None:
        for context in self._connections.end_twin(twin, now_ns=now_ns):
            self._reclaim.left_to_us(
                context.client,
                GatewayInstance(twin.owner, twin.epoch.boot),
                next_message_id=min(message_ids_for(twin, is_living=True) or (0,)),
                now_ns=now_ns,
            )

    def _is_of_copy(self, client: ClientId, claims: OthersClaims) -> bool:
        """Return True if the claims are for the stored copy's epoch, and not for an earlier owner's."""
        copy = self._store.peek(client)
        return copy is not None and copy.epoch == claims.epoch
