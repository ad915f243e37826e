"""The one table by which timers, end-of-run work and membership changes reach the parts that serve clients.

Within each step and for each membership change, handlers run from the top of the table to the bottom.
`scheduler.py` explains the steps, the changes and the priorities.
"""

from functools import partial

from gossipsa.core.clients.input_router import InputRouter
from gossipsa.core.clients.parts import Parts
from gossipsa.core.clients.scheduler import ChangedMember, Entry, Membership, Priority, Scheduler, Step
from gossipsa.core.model.effects import (
    ExpireChild,
    RekeyChild,
    RekeyIkeSa,
    RekeyUnknownChildren,
    RestoreClient,
)
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.identifiers import ClientId, GatewayInstance

_REKEYS = (RekeyChild, RekeyIkeSa, RekeyUnknownChildren, ExpireChild)


def schedule_parts(p: Parts) -> Scheduler:
    """Return the scheduler of these parts."""
    table = (
        # Service addresses come first: whether a client can be taken over depends on where its address is.
        Entry(
            p.service_addresses,
            {Step.TIMER: p.service_addresses.tick, Step.START: partial(_follow_addresses, p)},
            {
                Membership.ALIVE: lambda m: p.service_addresses.gateway_alive(m.name, now_ns=m.now_ns),
                Membership.SUSPECTED: lambda m: p.service_addresses.gateway_suspected(
                    m.name, now_ns=m.now_ns
                ),
                Membership.FAILED: lambda m: p.service_addresses.gateway_failed(m.name, now_ns=m.now_ns),
                Membership.LEFT: lambda m: p.service_addresses.gateway_left(m.name, now_ns=m.now_ns),
                Membership.RESTARTED: lambda m: p.service_addresses.gateway_restarted(
                    m.name, now_ns=m.now_ns
                ),
            },
        ),
        Entry(p.backlog, {Step.TIMER: p.backlog.resume}),
        # A returning gateway must learn of ended sessions before it hears anything else about them.
        Entry(
            p.ended_sessions,
            {
                Step.TIMER: p.ended_sessions.tick,
                Step.PREPARE: p.ended_sessions.finish,
                Step.EVERY_SECOND: p.ended_sessions.every_second,
            },
            {
                Membership.ALIVE: lambda m: p.ended_sessions.gateway_returned(m.name),
                Membership.RESTARTED: lambda m: p.ended_sessions.gateway_returned(m.name),
            },
        ),
        Entry(p.delete_requests, {Step.TIMER: p.delete_requests.tick}),
        # Recovery after a restart, and replication.
        Entry(
            p.adoption,
            {Step.TIMER: p.adoption.tick, Step.PREPARE: partial(_recover, p)},
            {
                Membership.JOINED: lambda m: p.adoption.gateway_joined(m.name, live=m.live),
                Membership.LOST: lambda m: p.adoption.gateway_lost(m.name),
            },
        ),
        Entry(
            p.replicator,
            {Step.TIMER: lambda now_ns: p.replicator.tick(), Step.REPLICATE: partial(_replicate, p)},
            {Membership.RESTARTED: lambda m: p.replicator.gateway_restarted(m.name, m.instance.boot)},
        ),
        Entry(p.store, {Step.EVERY_SECOND: lambda now_ns: _drop_decoded_copies(p)}),
        Entry(
            p.lane_sharing, {Step.SEND: p.lane_sharing.finish, Step.EVERY_SECOND: p.lane_sharing.ask_again}
        ),
        # Takeovers.
        Entry(p.contexts.deadlines, {Step.TIMER: p.contexts.deadlines.tick}),
        Entry(
            p.groups,
            {Step.START: p.groups.finish},
            {Membership.ALIVE: lambda m: p.groups.gateway_alive(m.name)},
        ),
        Entry(
            p.grants,
            {Step.START: p.grants.finish},
            {
                Membership.ALIVE: lambda m: p.grants.gateway_alive(m.name),
                Membership.LOST: lambda m: p.grants.gateway_lost(m.name),
                Membership.RESTARTED: lambda m: p.grants.gateway_lost(m.name),
            },
        ),
        Entry(
            p.coordinator,
            {Step.TIMER: p.coordinator.tick, Step.START: p.coordinator.finish},
            {
                Membership.ALIVE: lambda m: p.coordinator.gateway_alive(m.name, now_ns=m.now_ns),
                Membership.SUSPECTED: lambda m: p.coordinator.gateway_suspected(m.name, now_ns=m.now_ns),
                Membership.FAILED: lambda m: p.coordinator.gateway_failed(m.name, now_ns=m.now_ns),
                Membership.LEFT: lambda m: p.coordinator.gateway_left(m.name, now_ns=m.now_ns),
                Membership.RESTARTED: lambda m: p.coordinator.gateway_restarted(m.name, now_ns=m.now_ns),
            },
        ),
        Entry(
            p.left_gateways,
            {Step.TIMER: p.left_gateways.tick},
            {
                Membership.ALIVE: lambda m: p.left_gateways.alive(m.name),
                Membership.LEFT: lambda m: p.left_gateways.left(m.name, now_ns=m.now_ns),
            },
        ),
        Entry(
            p.redirected_owners,
            changes={
                Membership.ALIVE: lambda m: p.redirected_owners.gateway_alive(m.name, now_ns=m.now_ns),
                Membership.RESTARTED: lambda m: p.redirected_owners.gateway_restarted(
                    m.name, now_ns=m.now_ns
                ),
            },
        ),
        Entry(p.confirmations, {Step.TIMER: p.confirmations.tick}, priority=Priority.AFTER_IMPORTS),
        Entry(p.rekeys, {Step.TIMER: p.rekeys.tick}, priority=Priority.AFTER_IMPORTS),
        Entry(p.lifetimes, {Step.TIMER: p.lifetimes.tick}, priority=Priority.AFTER_TRAFFIC),
        Entry(p.stalled_deletions, {Step.TIMER: InputRouter(p).settle_stalled_deletions}),
        Entry(p.custody, {Step.EVERY_SECOND: p.custody.review}),
        Entry(p.connections, {Step.TIMER: p.connections.tick}),
        Entry(p.reconnections, {Step.TIMER: p.reconnections.tick}),
        Entry(p.pinholes, {Step.EVERY_SECOND: p.pinholes.forget_closed}),
        Entry(p.relays, {Step.EVERY_SECOND: p.relays.every_second}),
        # Reads the changed clients, which the rules then take.
        Entry(
            p.last_resort,
            {Step.TIMER: partial(_tell_to_reconnect, p), Step.PREPARE: p.last_resort.note_failures},
        ),
        Entry(p.imports, {Step.EVERY_SECOND: p.imports.review}),
        Entry(p.departures, {Step.TIMER: p.departures.tick}),
        Entry(p.rules, {Step.PREPARE: p.rules.before_slots}),
        # Planned moves and reclaims.
        Entry(
            p.isolation,
            changes={
                Membership.ALIVE: lambda m: p.isolation.gateway_alive(m.name, now_ns=m.now_ns),
                Membership.FAILED: lambda m: p.isolation.gateway_failed(
                    m.name, live=set(p.members.live()), now_ns=m.now_ns
                ),
                Membership.RESTARTED: lambda m: p.isolation.gateway_restarted(m.name),
            },
        ),
        Entry(
            p.switchovers,
            {Step.PREPARE: p.switchovers.finish},
            {
                Membership.LOST: lambda m: p.switchovers.gateway_lost(m.name, now_ns=m.now_ns),
                Membership.RESTARTED: lambda m: p.switchovers.gateway_lost(m.name, now_ns=m.now_ns),
            },
        ),
        Entry(
            p.reclaim,
            {Step.TIMER: p.reclaim.tick},
            {Membership.RESTARTED: lambda m: p.reclaim.gateway_restarted(m.instance, now_ns=m.now_ns)},
        ),
        Entry(
            p.planned_moves,
            {Step.TIMER: p.planned_moves.tick},
            {
                Membership.ALIVE: lambda m: p.planned_moves.gateway_alive(m.name, now_ns=m.now_ns),
                Membership.LOST: lambda m: p.planned_moves.gateway_lost(m.name),
                Membership.RESTARTED: lambda m: p.planned_moves.gateway_alive(m.name, now_ns=m.now_ns),
            },
            priority=Priority.AFTER_RECOVERY,
        ),
        Entry(p.freezes, {Step.SEND: p.freezes.finish, Step.EVERY_SECOND: p.freezes.every_second}),
        Entry(
            p.final_states,
            {Step.SEND: p.final_states.finish, Step.EVERY_SECOND: p.final_states.every_second},
            {Membership.RESTARTED: lambda m: p.final_states.gateway_restarted(m.name)},
        ),
        # Background work.
        Entry(p.unused_routes, {Step.TIMER: p.unused_routes.tick}, priority=Priority.AFTER_RECOVERY),
        Entry(
            p.anti_entropy, {Step.TIMER: p.anti_entropy.tick}, {Membership.ALIVE: partial(_audit_returned, p)}
        ),
        Entry(
            p.tickets,
            {Step.TIMER: p.tickets.tick, Step.EVERY_SECOND: p.tickets.forget_old},
            {
                Membership.ALIVE: lambda m: p.tickets.gateway_alive(m.name),
                Membership.SUSPECTED: lambda m: p.tickets.gateway_suspected(m.name, now_ns=m.now_ns),
                Membership.LOST: lambda m: p.tickets.gateway_lost(m.name),
                Membership.FAILED: lambda m: p.tickets.gateway_failed(m.name, now_ns=m.now_ns),
                Membership.RESTARTED: lambda m: p.tickets.gateway_restarted(m.name),
            },
        ),
        Entry(
            p.newcomers,
            {Step.TIMER: p.newcomers.tick},
            {
                Membership.JOINED: lambda m: p.newcomers.gateway_joined(m.name),
                Membership.RESTARTED: lambda m: p.newcomers.gateway_restarted(m.instance, now_ns=m.now_ns),
            },
        ),
        Entry(p.eligibility, {Step.SEND: p.eligibility.finish}, priority=Priority.AFTER_TAKEOVERS),
        Entry(p.eligibility_reports, {Step.SEND: partial(_follow_eligibility, p)}),
        Entry(
            p.arming,
            {Step.SEND: p.arming.finish, Step.EVERY_SECOND: p.arming.every_second},
            priority=Priority.AFTER_TRAFFIC,
        ),
        # Notices to other gateways and to the IKE daemon.
        Entry(
            p.address_book,
            {
                Step.EVERY_SECOND: p.address_book.tell,
                Step.SEND: lambda *, now_ns: p.address_book.finish(),  # noqa: PLW0108
            },
            {
                Membership.ALIVE: lambda m: p.address_book.gateway_alive(m.name),
                Membership.RESTARTED: lambda m: p.address_book.gateway_restarted(m.name),
            },
        ),
        Entry(
            p.kept_addresses,
            {Step.EVERY_SECOND: lambda now_ns: p.kept_addresses.tell(p.address_book.held, now_ns=now_ns)},
            {Membership.ALIVE: lambda m: p.kept_addresses.gateway_alive(now_ns=m.now_ns)},
            priority=Priority.AFTER_RECOVERY,
        ),
        Entry(
            p.announcer,
            {Step.SEND: p.announcer.flush},
            {Membership.ALIVE: lambda m: p.announcer.gateway_alive(m.name)},
        ),
        Entry(
            p.recovery_source,
            changes={
                Membership.JOINED: lambda m: p.recovery_source.gateway_started(m.name, live=m.live),
                Membership.RESTARTED: lambda m: p.recovery_source.gateway_started(m.name, live=m.live),
            },
        ),
        # Notices to the driver.
        Entry(p.ownership_changes, {Step.SEND: p.ownership_changes.finish}),
        Entry(p.attaching, {Step.SEND: p.attaching.finish}),
        # Reads the effects of this run's takeovers.
        Entry(
            p.flows,
            {Step.SEND: p.flows.finish, Step.EVERY_SECOND: p.flows.every_second},
            {
                Membership.LOST: lambda m: p.flows.gateway_lost(m.name),
                Membership.RESTARTED: lambda m: p.flows.gateway_lost(m.name),
            },
        ),
        # Reads the messages of the whole run.
        Entry(p.ages, {Step.SEND: p.ages.finish}),
        # Must be last: it reads the effects of the whole run.
        Entry(p.message_id_sync, {Step.SEND: partial(_sync_message_ids, p)}),
    )
    return Scheduler(
        table,
        must_wait={
            Priority.AFTER_TRAFFIC: p.groups.is_urgent,
            Priority.AFTER_TAKEOVERS: p.coordinator.is_busy,
            Priority.AFTER_IMPORTS: lambda *, now_ns: (
                p.ike_daemon.is_importing or p.coordinator.is_busy(now_ns=now_ns)
            ),
            Priority.AFTER_RECOVERY: lambda *, now_ns: not p.adoption.has_settled,
        },
    )


# Handlers that pass the results of one part on to another.


def _recover(p: Parts, *, now_ns: int) -> None:
    """Continue recovery, and reclaim the recovered clients that another gateway may have redirected."""
    p.adoption.finish(has_joined=p.has_joined, now_ns=now_ns)
    for redirector, client in p.adoption.take_redirected(now_ns=now_ns):
        p.reclaim.left_to_us(client, redirector, now_ns=now_ns)


def _follow_addresses(p: Parts, *, now_ns: int) -> None:
    """Make clients follow the service addresses that arrived, left or became reachable in this run."""
    addresses, index = p.service_addresses, p.replicator.index
    for spis in addresses.paths.take_callable():
        p.groups.path_opened(spis, now_ns=now_ns)
        p.takeovers.redirect_now(spis, now_ns=now_ns)
        if (ours := p.contexts.ours(index.with_ike_sa(spis))) is not None:
            p.used_message_ids.send(ours, now_ns)
            if addresses.places.is_reached(ours.ike_sa.local.address):
                p.used_message_ids.confirm_presumed(ours, now_ns=now_ns)
    for address in addresses.take_came():
        # mark: address-arrival-starts-takeovers
        p.coordinator.address_came(address, now_ns=now_ns)
    for address in addresses.take_left():
        p.coordinator.address_left(address, now_ns=now_ns)
        clients = index.at(address)
        # These go first, because the new holder restores only armed clients before their release.
        unarmed = (client for client in index.last_keyed if client in clients)
        p.backlog.begin(p.release_if_address_left, (*unarmed, *clients), now_ns=now_ns)
    for address, rival in addresses.take_regained().items():
        p.backlog.begin(partial(_reclaim, p, rival), index.at(address), now_ns=now_ns)
    for address, replicas in p.adoption.take_released_at().items():
        addresses.clients_released(address, replicas, now_ns=now_ns)
    addresses.finish(now_ns=now_ns)


def _reclaim(p: Parts, rival: GatewayInstance, client: ClientId, now_ns: int) -> None:
    p.reclaim.left_to_us(client, rival, now_ns=now_ns)


def _replicate(p: Parts, *, now_ns: int) -> None:
    """Send changed records, with the rules that apply just before and after that."""
    p.rules.before_copies(now_ns=now_ns)
    for to, message in p.replicator.flush(is_taking_over=p.coordinator.is_busy(now_ns=now_ns), now_ns=now_ns):
        p.outbox.send(to, message)
    p.rules.after_copies(now_ns=now_ns)


def _tell_to_reconnect(p: Parts, *, now_ns: int) -> None:
    """Send the due REDIRECTs. End the answered sessions that the IKE daemon lacks, and so cannot end."""
    for context in p.last_resort.tick(now_ns=now_ns):
        if p.imports.is_failing(context):
            p.imports.removed(context.client)
            p.ownership_changes.deleted(context.client)
            p.own_clients.deleted(context.client, EndReason.NOT_IMPORTED)


def _drop_decoded_copies(p: Parts) -> None:
    if not p.contexts.has_takeovers:
        p.store.forget_read()


def _audit_returned(p: Parts, member: ChangedMember) -> None:
    if (instance := p.members.instance(member.name)) is not None:
        p.anti_entropy.gateway_alive(instance, now_ns=member.now_ns)


def _follow_eligibility(p: Parts, *, now_ns: int) -> None:
    """Retry the takeovers that have become possible, and report which clients can or cannot fail over."""
    for client in p.eligibility.take_able():
        p.takeovers.try_again(client, now_ns=now_ns)
    p.eligibility_reports.finish(now_ns=now_ns)


def _sync_message_ids(p: Parts, *, now_ns: int) -> None:
    """Note which requests this run makes the IKE daemon send, then correct the message IDs it expects."""
    for effect in p.outbox.effects:
        if isinstance(effect, _REKEYS):
            if (ours := p.contexts.ours(effect.client)) is not None:
                p.message_id_sync.asks(ours, now_ns=now_ns)
                p.quiet_clients.rekey_requested(ours, now_ns)
        elif isinstance(effect, RestoreClient) and (ours := p.contexts.ours(effect.client)) is not None:
            p.message_id_sync.restoring(ours, effect.state.ike_sa)
    p.message_id_sync.finish(now_ns=now_ns)
