"""Keeps the record of a client without an owner replicated, until it answers or `hold_ns` has passed.

Only an owner makes ordinary copies, and with a redirect or a routed address, ownership needs the client's
answer. A standby that waits for a silent client therefore **entrusts** its copy to a further gateway when
others are lost. It also gives it to the holder of the client's service address, which alone can reach the
client. The receiver starts an ordinary takeover, so nothing here sends to a client or chooses numbers.
"""

import msgspec

from gossipsa.core.failover.keys.lane_sharing import LaneSharing
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.sleepers import Sleepers
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.failover_messages import EntrustRecord
from gossipsa.core.model.members import is_current, is_running
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import ClientId, GatewayInstance

_S = 1_000_000_000
_SILENT_NS = 2 * _S
"""A client that is awake and reachable has answered by then."""
_UNCLAIMED_NS = 5 * _S
_REVIEWED_AT_ONCE = 256


class Custody(FailoverComponent):
    """Sends and stores `EntrustRecord`."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        announcer: Announcer,
        lanes: LaneSharing,
    ) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._announcer = announcer
        self._lanes = lanes
        self._sleepers = Sleepers(shared)
        self._other_copies = max(1, shared.settings.replication.replicas - 1)
        self._round: list[ClientId] = []
        self._without_lanes: list[tuple[GatewayInstance, ClientId]] = []
        self._received = shared.entrusted

    def has(self, client: ClientId) -> bool:
        """True for a copy that was entrusted to this gateway."""
        return client in self._received

    def hear(self, sender: GatewayInstance, message: EntrustRecord, *, now_ns: int) -> None:
        record, client = message.record, message.record.client
        if client in self._replicator:
            self._announcer.tell(sender.gateway, client)
            return
        if not self._may_keep(message):
            return
        for twin in self._store.predecessors(record):
            owner = GatewayInstance(twin.owner, twin.epoch.boot)
            is_twin = is_current(self._peers, owner) and twin.state.shares_ike_sa(record.state)
            if is_twin and sender == record.replicas[0]:
                # That gateway has the IKE_SA under another client ID, and will end the takeovers.
                self._outbox.send(twin.owner, message)
        # mark: record-entrusted
        self._store.put(RecordCopy(record=record))
        hold_ns = self._sleepers.hold_ns(record.state.ike_sa.local.address)
        until_ns = now_ns + min(message.remaining_s * _S, hold_ns)
        self._received[client] = (record.version, until_ns)
        self._takeovers.join(record, is_released=message.is_released, until_ns=until_ns, now_ns=now_ns)

    def _may_keep(self, message: EntrustRecord) -> bool:
        record = message.record
        if record.client in self._store or self._contexts.is_being_taken(record.client):
            # A second takeover would forget what the first has installed or sent.
            return False
        if not message.is_released and self._peers.is_live(record.owner):
            # Only the sender has lost the owner, which still serves the client.
            return False
        if record.epoch.boot == self._me.boot:
            # This instance has given the client up, and the sender has not heard of that.
            return False
        if self._me not in record.replicas:
            # The message was meant for an earlier instance of this gateway.
            return False
        return self._store.has_room(record)

    def review(self, *, now_ns: int) -> None:
        """Review a batch of clients. Call once a second."""
        # A gateway accepts lanes only for a record that it already has.
        while self._without_lanes:
            self._lanes.share_with(*self._without_lanes.pop())
        if not self._round and self._replicator.keeps_copies:
            silent = (each.client for each in self._contexts.takeovers() if _is_silent(each, now_ns))
            self._round = list(dict.fromkeys((*self._received, *silent)))
        for _ in range(min(len(self._round), _REVIEWED_AT_ONCE)):
            self._review(self._round.pop(), now_ns)

    def _review(self, client: ClientId, now_ns: int) -> None:
        context, copy = self._contexts.single_takeover(client), self._store.peek(client)
        version, until_ns = self._received.get(client, (None, 0))
        if copy is None or copy.version != version:
            self._received.pop(client, None)
        elif context is None or now_ns >= until_ns:
            # No owner knows of this copy, so none would have it dropped.
            self._takeovers.drop_copy(client, copy.epoch, now_ns=now_ns)
            return
        if context is not None and copy is not None and _is_silent(context, now_ns):
            self._entrust(context, copy, now_ns)

    def _entrust(self, context: ClientContext, copy: PackedRecord, now_ns: int) -> None:
        attempt, peers = context.attempt, self._peers
        if not attempt.released and peers.is_live(copy.owner):
            if context.state is State.REDIRECTING:
                # A restarted owner has to adopt or release the client first, and did not get this record.
                self._notices.remind_restarted_owner(copy.unpack())
            return
        known = dict.fromkeys(
            (GatewayInstance(copy.owner, copy.epoch.boot), *copy.replicas, *attempt.entrusted)
        )
        keepers = [each for each in known if each != self._me and is_running(peers, each)]
        # A client that roams may accept only its former gateway (relays.py).
        wanted = peers.instance(copy.owner) if attempt.is_client_busy and peers.is_live(copy.owner) else None
        if (
            added := self._next_keeper(
                keepers, self._advertised_addresses.other_holder(copy.address) or wanted
            )
        ) is not None:
            keepers.append(added)
            attempt.entrusted[added] = now_ns
            self._without_lanes.append((added, context.client))
        holder = self._advertised_addresses.other_holder(copy.address)
        is_unclaimed = context.state is State.WAITING and attempt.promised == copy.epoch
        if holder and is_unclaimed:
            # A listed replica may never have got its copy. One that has it claims the client by then.
            attempt.entrusted.setdefault(holder, now_ns + _UNCLAIMED_NS)
        for keeper in [each for each in keepers if attempt.entrusted.get(each, now_ns + 1) <= now_ns]:
            attempt.entrusted[keeper] = now_ns + self._settings.hold_retry_ns
            remaining_ns = attempt.hold(until_ns=now_ns + self._sleepers.hold_ns(copy.address)) - now_ns
            record = msgspec.structs.replace(copy.unpack(), replicas=(self._me, *keepers))
            self._outbox.send(
                keeper.gateway, EntrustRecord(record, attempt.released, max(0, remaining_ns) // _S)
            )

    def _next_keeper(
        self, keepers: list[GatewayInstance], first: GatewayInstance | None
    ) -> GatewayInstance | None:
        peers, candidates = self._peers, [first]
        if sum(not peers.is_draining(each.gateway) for each in keepers) < self._other_copies:
            candidates += map(
                peers.instance, sorted(filter(peers.takes_clients, peers.live()), key=peers.round_trip_ns)
            )
        return next((each for each in candidates if each and each != self._me and each not in keepers), None)


def _is_silent(context: ClientContext, now_ns: int) -> bool:
    """True for a takeover that has to wait for its client, or for a service address that is elsewhere."""
    attempt = context.attempt
    if attempt.consented or attempt.is_from_ticket or attempt.over or attempt.may_have_ended:
        return False
    if attempt.is_deferred:
        # The peer is served here on another connection, which has probably replaced this one.
        return False
    is_unanswered = context.state is State.REDIRECTING and now_ns - attempt.redirecting.began_ns >= _SILENT_NS
    return is_unanswered or attempt.held_until_ns is not None
