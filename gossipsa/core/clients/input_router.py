"""Routes inputs about clients, from the IKE daemon, the kernel and the operator, to the parts of the core."""

from gossipsa.core.clients.parts import Parts
from gossipsa.core.failover.keys.numbers import ceilings_after_takeover
from gossipsa.core.failover.ownership.conflict import note_rekey
from gossipsa.core.failover.state.states import State
from gossipsa.core.model import inputs
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.ike_daemon import UNINTERRUPTIBLE
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import (
    CheckAnswered,
    ClientHeard,
    EndsOrdered,
    EndsRestored,
    EspObserved,
    FlowInput,
    HeardOfTicket,
    HostWasEmpty,
    ImportsRunning,
    MoveClient,
    PinholeKeepaliveReceived,
    RekeyTimesListed,
    TerminationsFound,
)
from gossipsa.ikev2.authenticity import is_authentic
from gossipsa.ikev2.errors import IkeMessageError
from gossipsa.ikev2.message import peek_header
from gossipsa.ipsec.security_association import IkeSpis


class InputRouter:
    """Knows which parts handle each kind of input, and in which order."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts

    def handle(self, event: inputs.Input, *, now_ns: int) -> None:
        """Pass one input to the parts that it concerns."""
        parts = self._parts
        parts.service_addresses.advance(now_ns)
        if parts.adoption.is_settling:
            self._settle_named_in(event, now_ns)
        match event:
            case inputs.ClientChanged():
                self._changed(event, now_ns)
            case CheckAnswered():
                self._check_answered(event, now_ns)
            case inputs.ClientDeleted(client=client):
                if client not in parts.replicator or not parts.stalled_deletions.hold(event, now_ns):
                    self._deleted(event, now_ns)
            case EndsOrdered():
                parts.ended_sessions.order(event.clients, EndReason.DISCONNECT)
            case EndsRestored():
                parts.ended_sessions.restore(event.ends)
            case inputs.AttachmentGiven():
                parts.attaching.handle(event, now_ns=now_ns)
            case inputs.CountersRead(counters=counters):
                parts.own_clients.counters_read(counters, now_ns=now_ns)
            case EspObserved():
                parts.service_addresses.reachability.counters_read(now_ns)
                for address in event.used_addresses:
                    parts.service_addresses.reachability.heard(address, now_ns)
                parts.unserved_clients.observed(event, now_ns=now_ns)
            case FlowInput():
                parts.flows.handle(event)
            case ClientHeard(source=source, destination=destination):
                parts.takeovers.esp_seen(event.spi, source, destination.address, now_ns=now_ns)
                if parts.service_addresses.paths.is_current(destination.address):
                    parts.relays.esp_seen(event.spi, source, destination, now_ns=now_ns)
                parts.service_addresses.handle(event, now_ns=now_ns)
            case inputs.AddressInput():
                parts.service_addresses.handle(event, now_ns=now_ns)
            case inputs.IkeReceived():
                self._ike_received(event, now_ns)
            case inputs.IkeFrozen():
                parts.freezes.applied(event, now_ns=now_ns)
            case PinholeKeepaliveReceived():
                self._keepalive_received(event, now_ns)
            case HeardOfTicket(datagram=datagram):
                from_ticket = parts.tickets.handle(event, now_ns=now_ns)
                if from_ticket is not None:
                    parts.eligibility.copies_stored((from_ticket,))
                if parts.store.of_ike_sa(datagram.about.spis) is not None:
                    # Any datagram from a client agent also opens a NAT pinhole.
                    keepalive = PinholeKeepaliveReceived(
                        source=event.source, destination=event.destination, keepalive=datagram.about
                    )
                    self._keepalive_received(keepalive, now_ns)
            case inputs.IkeProbeAnswered(gateway=gateway, address=address):
                parts.service_addresses.ike_answered(gateway, address, now_ns=now_ns)
                parts.coordinator.ike_answered(gateway, address, now_ns=now_ns)
            case inputs.ArmedForwarded():
                parts.groups.forwarded(event, now_ns=now_ns)
            case inputs.ClientsArmed(refused=refused):
                parts.coordinator.armed(refused)
            case inputs.ArmingPossible(lost=lost):
                parts.arming.possible(lost)
            case inputs.ClientInstalled(client=client, epoch=epoch):
                parts.coordinator.installed(client, epoch, now_ns=now_ns)
            case inputs.ClientActivated(client=client, epoch=epoch):
                parts.coordinator.activated(client, epoch, now_ns=now_ns)
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.used_message_ids.skipped(ours, is_applied=True, now_ns=now_ns)
                parts.notifications.client_activated(client, now_ns)
                if event.is_kernel_only:
                    parts.imports.awaited((client,))
                else:
                    parts.imports.imported(client)
                    parts.lifetimes.activated(client, now_ns)
            case RekeyTimesListed():
                parts.ike_daemon.configured = event
                parts.lifetimes.settings_changed(now_ns)
                parts.takeovers.late_rekeys.encapsulating = event.encapsulating
            case TerminationsFound():
                parts.ended_sessions.found(event, now_ns=now_ns)
            case ImportsRunning():
                parts.ike_daemon.is_importing = event.is_running
            case inputs.ClientImported(client=client):
                parts.outbox.report("client-imported", client=client)
                parts.imports.imported(client)
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.imported(ours, now_ns)
                    parts.rekeys.replace_keys(ours, now_ns=now_ns)
            case inputs.ClientNotImported(client=client, reason=reason):
                parts.outbox.report("client-not-imported", client=client, detail=reason)
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.imports.failed(ours, reason, is_retried=event.is_retried, now_ns=now_ns)
            case inputs.NumbersSpent(client=client, outbound_spi=outbound_spi):
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.ceilings.numbers_spent(ours, outbound_spi, now_ns=now_ns)
            case inputs.ClientLeftPassive(client=client):
                parts.imports.imported(client)
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.activation_retries.failed(ours, now_ns=now_ns)
            case inputs.ClientRemoved(client=client, epoch=epoch, counters=counters):
                parts.removals.removed(client, counters)
                parts.freezes.stops.removed(client)
                parts.lifetimes.forget(client)
                parts.imports.removed(client)
                parts.departures.removed(client, counters)
                parts.coordinator.removed(client, epoch, counters, now_ns=now_ns)
            case inputs.RouteInherited(client=client, generation=generation):
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.connections.route_generations.raise_to(ours, generation)
            case inputs.ClientRestored(client=client):
                # mark: client-restored
                parts.outbox.report("client-restored", client=client)
                parts.imports.imported(client)
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.imported(ours, now_ns)
                parts.notifications.client_activated(client, now_ns)
            case inputs.ClientLost(client=client, epoch=epoch, reason=reason):
                parts.outbox.report("client-lost", client=client, detail=reason)
                if (ours := parts.contexts.ours(client)) is not None and ours.record.epoch == epoch:
                    parts.imports.failed(ours, reason, is_retried=event.is_retried, now_ns=now_ns)
            case inputs.ClientFailed(client=client) if UNINTERRUPTIBLE in event.reason:
                ours = parts.contexts.ours(client)
                if ours is not None and parts.used_message_ids.skip_declined(ours, now_ns=now_ns):
                    parts.quiet_clients.abort_ike_rekey(ours, now_ns)
            case inputs.ClientFailed(client=client, epoch=epoch, reason=reason):
                if event.has_spent_numbers:
                    parts.coordinator.numbers_spent(client, epoch)
                if not parts.ike_daemon.is_stopped:
                    # Without an IKE daemon every client fails, and that is reported once.
                    parts.outbox.report("client-failed", client=client, detail=reason)
                parts.removals.removed(client, ())
                if event.counters:
                    # mark: counters-kept-after-failed-install
                    parts.store.received_here(client, event.counters)
                if (ours := parts.contexts.ours(client)) is not None:
                    parts.used_message_ids.skipped(ours, is_applied=False, now_ns=now_ns)
                if ours is not None and (ours.state is State.ACTIVATING or ours.installed.passive):
                    parts.activation_retries.failed(ours, now_ns=now_ns)
                is_missing = parts.coordinator.failed(client, epoch, reason, now_ns=now_ns)
                # mark: missing-client-released
                if is_missing and ours is not None:
                    # The client answered but is not installed here. Remove what was installed, and release
                    # the client to a replica.
                    parts.imports.failed(ours, reason, is_retried=False, now_ns=now_ns)
                if IneligibleReason.of(reason) is not IneligibleReason.OTHER:
                    parts.eligibility.failed(client, reason)
            case HostWasEmpty():
                parts.adoption.was_host_empty = True
            case inputs.ClientsAdopted():
                if parts.service_addresses.places.has_predecessor:
                    parts.ike_daemon.expect_backlog(now_ns)
                parts.imports.awaited(event.kernel_only)
                parts.adoption.adopted(event, now_ns=now_ns)
                parts.unused_routes.started(now_ns=now_ns)
            case inputs.IkeDaemonStarted(resumed=resumed):
                parts.ike_daemon.started()
                if resumed:
                    parts.ike_daemon.expect_backlog(now_ns)
                parts.takeovers.ike_daemon_started(now_ns=now_ns)
                parts.activation_retries.retry_postponed(resumed=resumed, now_ns=now_ns)
                parts.service_addresses.ike_daemon_changed(has_clients=resumed)
                parts.kept_addresses.ike_daemon_started(
                    address
                    for owned in parts.replicator.owned()
                    for address in owned.record.virtual_addresses
                )
                if not resumed and parts.own_clients.has_seen_ike_daemon:
                    parts.imports.ike_daemon_restarted(now_ns=now_ns)
                parts.own_clients.ike_daemon_started(resumed=resumed, now_ns=now_ns)
                parts.used_message_ids.repeat_missed(resumed=resumed, now_ns=now_ns)
                if resumed:
                    parts.rekeys.repeat_missed(now_ns=now_ns)
                parts.eligibility.ike_daemon_changed()
                parts.protection.ike_daemon_obstacle = event.obstacle
                parts.unused_routes.started(now_ns=now_ns)
            case inputs.IkeDaemonStopped(is_hung=is_hung):
                parts.ike_daemon.stopped(is_hung=is_hung)
                parts.service_addresses.ike_daemon_changed()
                parts.eligibility.ike_daemon_changed()
                parts.outbox.report("ike-daemon-stopped")
            case inputs.ClientsChecked():
                parts.eligibility.checked(event)
            case MoveClient():
                parts.planned_moves.wish(event, now_ns=now_ns)
            case inputs.AddressesFound(translated=translated):
                if parts.advertised_addresses.translate_to(translated):
                    parts.eligibility.capabilities_changed()
            case inputs.HostAddressesListed(addresses=on_host):
                if parts.advertised_addresses.host_has(on_host):
                    parts.eligibility.capabilities_changed()
            case inputs.Observed(report=report):
                parts.outbox.do(report)
            case inputs.CapabilitiesChanged():
                parts.eligibility.capabilities_changed()
            case inputs.PacketLimitReached():
                parts.ceilings.packet_limit_reached(event, now_ns=now_ns)
            case _:
                raise AssertionError(f"no such input: {type(event).__name__}")

    def _changed(self, event: inputs.ClientChanged, now_ns: int) -> None:
        parts, client, state = self._parts, event.client, event.state
        is_new, is_late = client not in parts.replicator, parts.ike_daemon.may_report_late(now_ns)
        if (ours := parts.contexts.ours(client)) is not None:
            parts.freezes.exchanges.reported(ours.ike_sa, state.ike_sa, now_ns=now_ns, is_late=is_late)
        was_presumed = ours is not None and ours.owned.is_presumed
        before = None if ours is None else ours.record
        home = event.leased_by if parts.adoption.is_finding(now_ns=now_ns) else None
        parts.own_clients.changed(client, state, home=home, new_keys=event.new_keys, now_ns=now_ns)
        if is_new:
            parts.newcomers.connected(client, now_ns=now_ns)
            parts.freezes.exchanges.connected(state.ike_sa, now_ns=now_ns)
        if (ours := parts.contexts.ours(client)) is not None:
            parts.unserved_clients.changed(ours, before, now_ns)
            parts.ages.changed(ours, before, None if is_late else now_ns)
            parts.ages.listed(ours, event.lifetimes)
            parts.lifetimes.changed(ours, before, now_ns)
            if is_new:
                parts.message_id_sync.found(ours, now_ns=now_ns)
                parts.reconnections.connected(ours.record)
                for redirector in parts.adoption.redirectors_of(ours, now_ns=now_ns):
                    # mark: adopted-client-reclaimed
                    parts.reclaim.left_to_us(client, redirector, now_ns=now_ns)
            parts.message_id_sync.changed(ours, now_ns=now_ns)
            if state.lacks_keys:
                parts.quiet_clients.lacks_keys(ours, now_ns, before)
            parts.quiet_clients.watch_retries(ours, now_ns)
            if was_presumed and not ours.owned.is_presumed:
                parts.quiet_clients.confirmed(ours, now_ns)

    def _check_answered(self, event: CheckAnswered, now_ns: int) -> None:
        """Send the response to a liveness check, and update the record as if the IKE daemon had sent it."""
        parts, header = self._parts, peek_header(event.response)
        ours = parts.contexts.ours(event.client)
        if ours is None or ours.ike_sa.spis != IkeSpis(header.spi_i, header.spi_r):
            return
        ike_sa = ours.ike_sa
        parts.outbox.do(SendIke(source=ike_sa.local, destination=ike_sa.remote, data=event.response))
        # The check may have arrived before the commit.
        ours.evidence.asked_ns = now_ns
        state = ours.record.state.with_message_ids(
            initiator=ike_sa.message_id_initiator,
            responder=max(ike_sa.message_id_responder, header.message_id + 1),
        )
        self._changed(inputs.ClientChanged(client=event.client, state=state), now_ns)
        parts.message_id_sync.check_answered(ours, header.message_id, event.response)

    def _deleted(self, event: inputs.ClientDeleted, now_ns: int) -> None:
        parts, client = self._parts, event.client
        parts.freezes.stops.removed(client)
        parts.lifetimes.forget(client)
        if event.how is inputs.Deletion.SHUTDOWN and client in parts.replicator:
            # The address's new holder may be serving the client already.
            parts.release_if_address_left(client, now_ns)
            if client not in parts.replicator:
                return
        parts.ownership_changes.deleted(client)
        parts.own_clients.deleted(client, parts.ended_sessions.deleted(event, now_ns=now_ns))
        parts.imports.removed(client)

    def settle_stalled_deletions(self, *, now_ns: int) -> None:
        """Handle the deletions that were held back after a stall. A client that is alive is released."""
        parts = self._parts
        for event, is_alive in parts.stalled_deletions.take_due(now_ns=now_ns):
            if is_alive and (ours := parts.contexts.ours(event.client)) is not None:
                parts.replicator.note_sent_by_others(ours.client, ceilings_after_takeover(ours.record))
                parts.adoption.release(ours)
            else:
                self._deleted(event, now_ns)

    def _keepalive_received(self, event: PinholeKeepaliveReceived, now_ns: int) -> None:
        parts = self._parts
        client = parts.pinholes.hear(event, now_ns=now_ns)
        if client is not None:
            parts.takeovers.pinhole_opened(client, event.source, now_ns=now_ns)

    def _ike_received(self, event: inputs.IkeReceived, now_ns: int) -> None:
        """Pass on an IKE message. It matters only if its client is being moved, or should be."""
        parts = self._parts
        data, source = event.data, event.source
        try:
            header = peek_header(data)
        except IkeMessageError:
            return
        if parts.groups and parts.groups.ike_received(header, data, source, now_ns=now_ns):
            return
        parts.service_addresses.paths.hear(header, data, source=source, destination=event.destination)
        to = event.destination.address
        for answered in parts.coordinator.ike_received(header, data, source, to=to, now_ns=now_ns):
            parts.notifications.client_committed(answered, now_ns)
        if not header.is_response and parts.contexts.has_takeovers:
            # The request may just have started the test of its own path, which not every client answers.
            parts.service_addresses.paths.hear_packet(source=source, destination=event.destination)
        context = parts.contexts.ours(parts.replicator.index.with_ike_sa(IkeSpis(header.spi_i, header.spi_r)))
        if context is not None:
            note_rekey(context, header, data)
            was_presumed, confirmed = context.owned.is_presumed, context.record.last_redirect
            if header.is_response:
                parts.stalled_deletions.hear_response(context, header, data, now_ns)
            else:
                parts.unserved_clients.hear_request(context, header, data, now_ns)
                context.evidence.asked_ns = now_ns
                if header.message_id > context.ike_sa.message_id_responder:
                    context.evidence.skipped_ns = now_ns
                parts.quiet_clients.hear_request(context, header, data)
            if parts.used_message_ids.ike_received(context, header, data, now_ns=now_ns):
                parts.reclaim.answered_late(context, now_ns=now_ns)
            parts.reclaim.ike_received(context, data, now_ns=now_ns)
            if context.record.last_redirect != confirmed:
                parts.quiet_clients.answered(context, now_ns)
            parts.message_id_sync.hear_from(context, header, data, source, now_ns=now_ns)
            parts.message_id_sync.hear(context, header, data, now_ns=now_ns)
            if context.has_question and not was_presumed:
                parts.quiet_clients.found_ahead(context, now_ns)
            parts.awaited_keys.ike_received(context, header, data, now_ns=now_ns)
            if context.is_put_off and context.remote == context.ike_sa.remote:
                # A forged message only changes the order, so it is not worth a key derivation.
                parts.confirmations.hurry(context)
            elif was_presumed and is_authentic(data, context.ike_sa):
                parts.conflicts.hear(context, now_ns=now_ns)
                if not context.owned.is_presumed:
                    context.note_heard_at(source)
                    parts.quiet_clients.confirmed(context, now_ns)
        parts.stray_clients.hear(header, data, source)
        parts.relays.ike_received(header, data, source, to)
        parts.last_resort.ike_received(header, data)
        parts.delete_requests.ike_received(header, data, source)
        parts.freezes.exchanges.received(
            header, event.destination.address, is_owned=context is not None, now_ns=now_ns
        )

    def _settle_named_in(self, event: inputs.Input, now_ns: int) -> None:
        """During recovery, adopt or release the client that an input names before handling the input."""
        parts = self._parts
        match event:
            case inputs.ClientChanged(client=client) | inputs.ClientDeleted(client=client):
                parts.adoption.found(client, now_ns=now_ns)
            case inputs.PacketLimitReached(outbound_spi=outbound_spi):
                parts.adoption.settle_owner_of(outbound_spi, now_ns=now_ns)
            case inputs.IkeDaemonStarted(resumed=False) if parts.own_clients.has_seen_ike_daemon:
                # The IKE daemon died just after this instance started, so all clients must be restored.
                parts.adoption.settle_all(now_ns=now_ns)
