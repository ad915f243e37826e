"""Routes the notifications that parts send upwards. `failover/state/notifications.py` explains each."""

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, IpAddress
lazy from gossipsa.core.clients.parts import Parts


class NotificationRouter:
    """Implements `Notifications`: knows which parts handle each of them, and in which order."""

    def __init__(self, parts: Parts) -> None:
        self._parts = parts

    # `Arming` hears of every change of a copy, its lanes or its ownership (rule R12). Otherwise, prepared SAs
    # could be sent with sequence numbers that this gateway no longer holds.

    def copy_changed(self, client: ClientId) -> None:
        self._parts.arming.disarm(client)
        self._parts.ended_sessions.check(client)

    def copy_amended(self, client: ClientId) -> None:
        self._parts.arming.review(client)

    def copy_checked(self, client: ClientId) -> None:
        self._parts.arming.review(client)

    def counters_changed(self, client: ClientId) -> None:
        self._parts.arming.note_counters(client)

    def losing_lanes(self, client: ClientId) -> None:
        self._parts.arming.disarm(client)

    def client_arriving(self, client: ClientId) -> None:
        self.copy_changed(client)

    # A client arrives

    def client_committed(self, context: ClientContext, now_ns: int) -> None:
        parts = self._parts
        assert context.attempt.redirect is not None
        parts.final_states.committed(context)
        parts.lifetimes.imported(context, now_ns=now_ns)
        parts.lifetimes.spoil_overdue(context, now_ns=now_ns)
        parts.spoiled_keys.block(context)
        if context.attempt.is_from_ticket:
            ike_sa = context.ike_sa
            context.evidence.awaits_response_ns = parts.tickets.waking_until_ns(ike_sa.remote, ike_sa.spis)
        parts.freezes.exchanges.forget(context.ike_sa.spis)
        parts.used_message_ids.taken_over(context, context.attempt.redirect, now_ns=now_ns)
        if context.is_put_off:
            parts.confirmations.add(context, now_ns)

    def client_activated(self, client: ClientId, now_ns: int) -> None:
        """Track message IDs and rekey, now that the IKE daemon has imported a client from its record."""
        parts = self._parts
        context = parts.contexts.ours(client)
        if context is not None:
            context.installed.activated()
            parts.message_id_sync.has(context, now_ns=now_ns)
            parts.replace_keys(context, now_ns)

    def client_adopted(self, context: ClientContext, now_ns: int) -> None:
        parts = self._parts
        parts.ages.adopted(context)
        parts.lifetimes.imported(context, now_ns=now_ns)
        if not parts.lifetimes.has_expired(context, now_ns=now_ns) and parts.spoiled_keys.block(context):
            parts.replace_keys(context, now_ns)

    # While it is served

    def client_heard(self, context: ClientContext, now_ns: int) -> None:
        parts = self._parts
        parts.service_addresses.reachability.heard(context.ike_sa.local.address, now_ns)
        parts.service_addresses.prove(context.ike_sa.local.address)
        parts.lifetimes.heard(context, now_ns)
        if context.is_put_off:
            parts.confirmations.hurry(context)
        else:
            parts.quiet_clients.heard(context, now_ns)

    def packet_dropped(self, context: ClientContext, now_ns: int) -> None:
        self._parts.service_addresses.reachability.heard(
            context.ike_sa.local.address, now_ns, is_accepted=False
        )

    def client_blocked(self, context: ClientContext, now_ns: int) -> None:
        self._parts.replace_keys(context, now_ns)

    # It leaves

    def client_releasing(self, context: ClientContext) -> None:
        self._parts.final_states.releasing(context)

    def client_released(self, record: ClientRecord, now_ns: int) -> None:
        parts = self._parts
        parts.departures.begin(record, now_ns)
        stop = parts.freezes.stops.get(record.state.ike_sa.local.address)
        if stop is not None and stop.target is not None:
            parts.ended_sessions.passed_on(record.client, now_ns)

    def client_ended(self, client: ClientId) -> None:
        self._parts.ownership_changes.deleted(client)

    # A service address cannot be served here

    def imports_failing(self, address: IpAddress, now_ns: int) -> None:
        """Pass the address to a gateway that may do better, once."""
        self._parts.service_addresses.give_away(address, now_ns)

    def restores_overdue(self, address: IpAddress, now_ns: int) -> None:
        """Pass the address to a standby that can serve all its clients."""
        self._parts.service_addresses.pass_to_heir(address, now_ns)
