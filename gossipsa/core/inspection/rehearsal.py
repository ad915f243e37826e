"""Predicts which standby would take over each client if a gateway died now. It changes no state."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial

from msgspec.structs import replace

from gossipsa.core.addresses.places import AddressPlaces
from gossipsa.core.failover.protection.eligibility import Eligibility
from gossipsa.core.failover.protection.protection import OwnerChecks
from gossipsa.core.inspection.stop_plan import StopPlan
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.members import is_running
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import GatewayInstance, GatewayName, IpNetwork
from gossipsa.ipsec.security_association import ClientState
from gossipsa.status import CopyStatus, DrillResult, Rehearsal

NO_COPY = "no-copy"
"""A reason in addition to `IneligibleReason`: no standby has a usable copy."""
_NO_COPY = f"{NO_COPY}: no live standby has the client's latest state"
_NOT_CHECKED = IneligibleReason.NOT_CHECKED.because(
    "the standby has not checked whether it could take the client over; its charon may be down or starting"
)
_NO_LANE = IneligibleReason.NO_LANE.because(
    "the standby has no sequence numbers for the client's key, so a move would interrupt the client until "
    "its CHILD_SA is replaced; wait for its next rekey, or reconnect it"
)


class FailoverRehearsal:
    """Applies the takeover order to the current copies, for `rehearse`, `explain` and the status."""

    def __init__(
        self,
        *,
        own: GatewayName,
        mesh: MeshView,
        replicator: Replicator,
        store: RecordStore,
        protection: OwnerChecks,
        eligibility: Eligibility,
        places: AddressPlaces,
    ) -> None:
        self._places = places
        self._protection = protection
        self._eligibility = eligibility
        self._own = own
        self._mesh = mesh
        self._replicator = replicator
        self._store = store
        self.failed_drills: Sequence[tuple[DrillResult, Sequence[IpNetwork]]] = ()
        """Each with the networks of its pool, or with none if it stands for all clients."""
        self.narrowing: Mapping[str, Callable[[ClientState], str]] = {}
        """By standby: returns what a client's tunnel would lose there."""

    def standby(self, owned: OwnedRecord) -> GatewayName | None:
        """The first live standby, in takeover order, that has checked its copy and accepts the client."""
        return next((replica.gateway for replica in self._able(owned)), None)

    def _able(self, owned: OwnedRecord) -> list[GatewayInstance]:
        checked = [each for each in self._replicator.standbys(owned) if not owned.copies[each].is_unchecked]
        return [each for each in owned.record.replicas if each in checked and is_running(self._mesh, each)]

    def why_unprotected(self, owned: OwnedRecord) -> str:
        """Return why an own client would not fail over now, as `keyword: detail`; empty if it would."""
        return self._why_unprotected(owned, self._able(owned))

    def _why_unprotected(self, owned: OwnedRecord, able: Sequence[GatewayInstance]) -> str:
        if owned.obstacle() is not None:
            return next(owned.refusals[each] for each in owned.record.replicas if each in owned.copies)
        if reason := self._protection.obstacle(owned):
            return reason
        address = owned.record.state.ike_sa.local.address
        # A standby that could hold the client's service address leaves the client to its holder.
        if able and all(self._places.can_hold(it.gateway, address) for it in able):
            if unable := self._protection.unable_next_holder(owned):
                refusals = (why for replica, why in owned.refusals.items() if replica.gateway == unable)
                return next(refusals, _NOT_CHECKED)
            if self._protection.stays_here(address):
                return f"{NO_COPY}: no standby would take over {address}; undrain or repair one"
        if able:
            standby = able[0].gateway
            if any(
                replica.gateway == standby and owned.is_endangered_at(replica) for replica in owned.copies
            ):
                return _NO_LANE
            return self._failed_drill(owned, standby) or self._narrowed(owned, standby)
        return _NOT_CHECKED if any(map(partial(is_running, self._mesh), owned.standbys())) else _NO_COPY

    def _failed_drill(self, owned: OwnedRecord, standby: GatewayName) -> str:
        for drill, networks in self.failed_drills:
            addresses = owned.record.virtual_addresses
            is_in_pool = not networks or any(each in network for each in addresses for network in networks)
            if drill.standby == standby and is_in_pool:
                return IneligibleReason.DRILL_FAILED.because(drill.cause)
        return ""

    def _narrowed(self, owned: OwnedRecord, standby: GatewayName) -> str:
        if standby in self.narrowing and (lost := self.narrowing[standby](owned.record.state)):
            return IneligibleReason.NARROWED.because(f"it would move to {standby}, but lose {lost} there")
        return ""

    def copies(self, owned: OwnedRecord) -> tuple[CopyStatus, ...]:
        """Return the status of each copy of an own client, with the reason if it is unusable."""
        current = self._replicator.standbys(owned)
        copies = []
        for replica in owned.record.replicas:
            because = owned.refusals.get(replica, "")
            if not because and not is_running(self._mesh, replica):
                because = f"{NO_COPY}: the replica does not answer, or has restarted"
            elif not because and replica not in current:
                because = f"{NO_COPY}: the replica has not yet acknowledged the client's latest state"
            elif not because and owned.copies[replica].is_unchecked:
                because = _NOT_CHECKED
            elif not because and owned.is_endangered_at(replica):
                because = _NO_LANE
            copies.append(CopyStatus(gateway=replica.gateway, usable=not because, because=because))
        others = (replica for replica in owned.refusals if replica not in owned.record.replicas)
        for replica in others:
            copies.append(CopyStatus(gateway=replica.gateway, usable=False, because=owned.refusals[replica]))
        return tuple(copies)

    def rehearse(self, gateway: GatewayName, stop: StopPlan | None = None) -> Iterator[Rehearsal | None]:
        """Predict the outcome of a gateway's death. For another gateway, use the copies stored here.

        Yields None after each client, so that other tasks can run, and the result last. This gateway's own
        clients are also added to `stop`.
        """
        if gateway != self._own:
            yield from self._rehearse_by_copies(gateway)
            return
        carried: Counter[str] = Counter()
        left: Counter[str] = Counter()
        unproven = lost_with_site = 0
        for client in self._replicator.clients():
            owned = self._replicator.get(client)
            if owned is not None:
                able, is_unproven = self._able(owned), False
                if reason := self._why_unprotected(owned, able):
                    reason = NO_COPY if reason.startswith(NO_COPY) else IneligibleReason.of(reason).value
                    left[reason] += 1
                else:
                    carried[able[0].gateway] += 1
                    is_unproven = self._protection.is_redirect_unproven(owned)
                    unproven += is_unproven
                address = owned.record.state.ike_sa.local.address
                outside = (each.gateway for each in able if self._mesh.separation(each.gateway))
                lost_with_site += bool(reason) or not any(
                    self._places.can_hold(each, address) for each in outside
                )
                if stop is not None:
                    stop.add(address, able, reason=reason, is_unproven=is_unproven)
            yield None
        obstacle = self._protection.ike_daemon_obstacle
        yield replace(
            _rehearsal(gateway, carried, left, by=self._own, obstacle=obstacle),
            unproven=unproven,
            site=self._mesh.site,
            lost_with_site=lost_with_site if self._mesh.site else 0,
        )

    def _rehearse_by_copies(self, gateway: GatewayName) -> Iterator[Rehearsal | None]:
        carried: Counter[str] = Counter()
        left: Counter[str] = Counter()
        for client in self._store.clients_of(gateway):
            copy = self._store.peek(client)
            if copy is not None and copy.owner == gateway:
                standby = self._first_of(copy)
                reason = copy.obstacle or ("" if self._eligibility.is_checked(client) else _NOT_CHECKED)
                if not reason:
                    reason = self._protection.obstacle_of_copy(copy.unpack())
                if not reason and standby == self._own and self._store.lacks_numbers(client):
                    reason = "" if copy.unpack().is_rekeyed_on_waking else _NO_LANE
                if standby is None or self._lacks_next_holder(copy):
                    left[IneligibleReason.of(reason) if reason else NO_COPY] += 1
                elif not reason:
                    carried[standby] += 1
                else:
                    # If we refuse it, another replica may not. Only the owner has their verdicts.
                    left[IneligibleReason.NOT_CHECKED if copy.obstacle else IneligibleReason.of(reason)] += 1
            yield None
        yield _rehearsal(gateway, carried, left, by=self._own)

    def _lacks_next_holder(self, copy: PackedRecord) -> bool:
        """True if all replicas would wait for a service address, and all are drained."""
        mesh, address = self._mesh, copy.address
        if not (mesh.is_draining(self._own) and self._protection.binds_clients(address)):
            return False
        others = (it.gateway for it in copy.replicas if it.gateway != self._own and is_running(mesh, it))
        return all(self._places.can_hold(it, address) and mesh.is_draining(it) for it in others)

    def _first_of(self, copy: PackedRecord) -> GatewayName | None:
        """Return the first live replica. Only this gateway's own refusal is known here and considered."""
        for replica in copy.replicas:
            if replica.gateway == self._own:
                if not copy.obstacle:
                    return self._own
            elif is_running(self._mesh, replica):
                return replica.gateway
        return None


def _rehearsal(
    gateway: GatewayName, carried: Counter[str], left: Counter[str], *, by: str, obstacle: str = ""
) -> Rehearsal:
    return Rehearsal(
        gateway=gateway,
        clients=carried.total() + left.total(),
        carried=dict(sorted(carried.items())),
        left={str(reason): count for reason, count in sorted(left.items())},
        by=by,
        obstacle=obstacle,
    )
