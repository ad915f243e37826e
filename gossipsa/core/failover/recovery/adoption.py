"""Recovers the clients of this gateway's previous instance after gossipsa restarts.

If only gossipsa died, its clients are still in the IKE daemon and the kernel. Their records come from the
restart store (`InheritedRecords`) and from the replicas (`RecoveryRequester`), and the IKE daemon reports
which clients it still has. Those are adopted. The others are released, so that a replica can take them over.
Adopting or releasing a client is called settling it.

There may be 100,000 clients, so they are settled in batches to keep the daemon responsive to the mesh. A
client is always settled before any input that names it is handled, so the batching is not observable.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice

import msgspec

from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.ends.ended_sessions import EndedSessions
from gossipsa.core.failover.keys.numbers import ceilings_after_takeover
from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.ownership.connections import Connections
from gossipsa.core.failover.ownership.own_clients import OwnClients
from gossipsa.core.failover.ownership.relays import Relays
from gossipsa.core.failover.recovery.inherited_records import InheritedRecords, with_numbers_of
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.client_contexts import REMEMBERED_MAX
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import with_endpoints
from gossipsa.core.failover.state.states import INSTALLED
from gossipsa.core.failover.takeover.announcer import Announcer
from gossipsa.core.failover.takeover.installing import Removals
from gossipsa.core.failover.virtual_ips.route_generations import route_of
from gossipsa.core.model.effects import AdoptClients, RememberRecords, RemoveClient
from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.failover_messages import (
    AnnounceOwnership,
    AnswerOffers,
    Claim,
    ClaimGroup,
    CloseWindows,
    OfferClients,
    Ownership,
)
from gossipsa.core.model.inputs import ClientsAdopted
from gossipsa.core.model.outbox import StateMessage
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.release_reasons import ADDRESS_MOVED, GONE_AT_START, MOVED_EARLIER, NOT_IN_CHARON
from gossipsa.core.model.replication_messages import (
    DropRecords,
    PutRecords,
    RecordCopy,
    RecordVersion,
    ReleaseRecords,
    ReturnRecords,
    in_parts,
)
from gossipsa.core.model.sent_request import confirmed_later
from gossipsa.core.replication.recovery_requester import RecoveryRequester
from gossipsa.core.replication.replicator import CREATOR_CEILING
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, SaCounters
from gossipsa.wire.keyring import Keyring

LOOKED_AT_AT_ONCE = 1_024
"""Returned records examined per batch: about 10 ms of work."""
SETTLED_AT_ONCE = 96
"""Clients adopted or released per batch: about 10 ms of work."""
ADOPTED_WITHIN_NS = 20_000_000_000
"""The IKE daemon reports all clients from before our start within this time of its first report."""


class Adoption(FailoverComponent):
    """Requests our records from the replicas, and adopts the clients that the driver finds on this host."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        keyring: Keyring,
        coordinator: Coordinator,
        removals: Removals,
        announcer: Announcer,
        own_clients: OwnClients,
        connections: Connections,
        used_message_ids: UsedMessageIds,
        rekeys: PacedRekeys,
        relays: Relays,
        ended_sessions: EndedSessions,
    ) -> None:
        super().__init__(shared)
        self.was_host_empty = False
        self._keyring = keyring
        self._coordinator = coordinator
        self._removals = removals
        self._announcer = announcer
        self._own_clients = own_clients
        self._connections = connections
        self._used_message_ids = used_message_ids
        self._rekeys = rekeys
        self._relays = relays
        self._ended_sessions = ended_sessions
        self._requester: RecoveryRequester | None = None
        self._inherited = InheritedRecords()
        self._returned: deque[ClientRecord] = deque()
        """Returned records that have not been examined yet."""
        self._unsettled: dict[ClientId, ClientRecord] = {}
        """Records of unsettled clients that the driver is looking for or has reported on."""
        self._unasked: list[tuple[ClientId, ClientState]] = []
        self._has_asked = False
        self._present: dict[ClientId, bool] = {}
        """Whether each client that is waiting to be settled is still on this host."""
        self._counters: dict[int, SaCounters] = {}
        """Counters of the present clients' SAs, by inbound SPI."""
        self._has_search_result = self._has_same_ike_daemon = False
        self._orphans: dict[ClientId, None] = {}
        """Clients that no gateway serves and of which no replica has a copy."""
        self._redirectors: dict[GatewayInstance, tuple[ClientId, ...]] = {}
        """Dead instances that may have redirected clients of our previous instance, with those clients."""
        self._redirectors_of_any: dict[GatewayInstance, None] = {}
        """The instances among them that may also have redirected clients that we have not adopted yet."""
        self._adopting_until_ns = 0
        self._current_ids: dict[ClientId, ClientId] = {}
        """The current ID of each client whose record was returned too late, by the ID in that record."""
        self._released_at: dict[IpAddress, tuple[GatewayInstance, ...]] = {}

    @property
    def has_started(self) -> bool:
        return self._requester is not None

    @property
    def has_settled(self) -> bool:
        """True once all clients of the previous instance are adopted or released."""
        return self._has_search_result and not self._present

    @property
    def is_settling(self) -> bool:
        """True while clients with returned records are waiting to be adopted or released."""
        return bool(self._unsettled)

    @property
    def _has_unexamined(self) -> bool:
        is_collected = self._requester is not None and not self._requester.running
        return bool(self._returned) or (is_collected and self._inherited.has_untried())

    def is_finding(self, *, now_ns: int) -> bool:
        """True while the IKE daemon may still report clients that it served before this instance started."""
        return not self._has_search_result or now_ns < self._adopting_until_ns

    def start(self, inherited: Iterable[ClientRecord], *, is_alone: bool, now_ns: int) -> None:
        """Start waiting for returned records. Without other gateways, the wait ends immediately."""
        self._inherited = InheritedRecords(inherited)
        self._requester = RecoveryRequester(me=self._me.gateway, now_ns=now_ns)
        if is_alone:
            self._requester.joined()

    def stalled(self, late_ns: int) -> None:
        """Extend the wait for records by the time for which this daemon stalled."""
        if self._requester is not None:
            self._requester.stalled(late_ns)

    def gateway_joined(self, name: GatewayName, *, live: int) -> None:
        """Ask a gateway for our records, if recovery has started and there are only few live gateways."""
        if self._requester is not None:
            self._requester.ask(name, live=live)

    def gateway_lost(self, name: GatewayName) -> None:
        """Stop waiting for records from a gateway that failed or left."""
        if self._requester is not None:
            self._requester.forget(name)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if self._has_unexamined or self._present or self._orphans:
            return now_ns
        return None if self._requester is None else self._requester.next_deadline_ns(now_ns=now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Process the next batch of pending work."""
        orphans, self._orphans = self._orphans, {}
        for client in orphans:
            self._take_back(client, now_ns)
        if self._has_unexamined:
            self._examine_batch()
        if self._present:
            self.settle(tuple(islice(self._present, SETTLED_AT_ONCE)), now_ns=now_ns)

    def finish(self, *, has_joined: bool, now_ns: int) -> None:
        """At the end of a run of the core, send due requests and check whether all records arrived."""
        if self._requester is None:
            return
        if has_joined:
            self._requester.joined()
        for name, question in self._requester.take_questions(now_ns=now_ns):
            self._outbox.send(name, question)
        if self._requester.is_due(now_ns=now_ns):
            self._take_returned(self._requester)
        if self._inherited.clients and self.has_settled and not self._unsettled:
            gone = tuple(client for client in self._inherited.clients if client not in self._replicator)
            self._outbox.do(RememberRecords(gone=gone))
            self._inherited = InheritedRecords()

    def hear_return(self, sender: GatewayInstance, message: ReturnRecords, *, now_ns: int) -> None:
        """Handle records returned by a replica, or by a gateway that took their clients over."""
        requester = self._requester
        assert requester is not None
        refused = requester.hear(sender.gateway, message, now_ns=now_ns)
        if refused:
            self._outbox.report("record-refused", gateway=sender.gateway, count=refused)
        if not requester.running and message.last:
            self._take_returned(requester)

    def adopted(self, event: ClientsAdopted, *, now_ns: int) -> None:
        """Handle the driver's search result. Clients that are present are adopted under a higher epoch."""
        self._has_same_ike_daemon |= len(event.clients) > len(event.kernel_only)
        self._present |= dict.fromkeys(event.clients, True) | dict.fromkeys(event.absent, False)
        self._counters.update({entry.inbound_spi: entry for entry in event.counters})
        self.settle(tuple(islice(self._present, SETTLED_AT_ONCE)), now_ns=now_ns)
        if not self._has_search_result:
            self._adopting_until_ns = now_ns + ADOPTED_WITHIN_NS
        self._has_search_result = True

    def found(self, client: ClientId, *, now_ns: int) -> None:
        """Adopt a client that the IKE daemon has mentioned, ahead of the driver's search result."""
        if client in self._unsettled:
            self._present.setdefault(client, True)
            self.settle((client,), now_ns=now_ns)

    def settle(self, clients: Iterable[ClientId], *, now_ns: int) -> None:
        """Adopt or release those of the given clients that the driver has reported and that are unsettled."""
        counters: list[SaCounters] = []
        absent = []
        for client in clients:
            if client not in self._present:
                continue
            is_present = self._present.pop(client)
            record = self._unsettled.pop(client, None)
            if record is None:
                if not is_present:
                    # The client was adopted early by `found`, and has disappeared since.
                    self._own_clients.deleted(client, EndReason.UNKNOWN)
                continue
            if is_inherited := client in self._inherited.on_trial:
                returned = self._inherited.on_trial.pop(client)
                if not is_present:
                    if returned:
                        self._returned.append(returned)
                    else:
                        self._ended_sessions.end_returned(record, now_ns)
                    continue
            if self._is_owned(record) or (not is_present and self._discard_if_moot(record)):
                continue
            if is_present and not self._contexts.is_leaving(client) and not self._has_moved_on(record):
                self._own(record, now_ns)
                if is_inherited:
                    self._replicator.expect_return(client, record.replicas)
                spis = (child.inbound_spi for child in record.state.children)
                counters += [self._counters.pop(spi) for spi in spis if spi in self._counters]
            elif not is_present and self._ended_sessions.end_returned(record, now_ns):
                # mark: record-of-ended-session-dropped
                self._drop_everywhere(record)
                if not self._is_accounted_for(client):
                    self._removals.release(record)
            else:
                absent.append(record)
        self._release(absent)
        for record in absent:
            if self._advertised_addresses.is_address_here(record.state.ike_sa.local.address):
                # No replica can reach the client unless the address leaves. The previous instance may have
                # died while it imported the client into the IKE daemon.
                self._coordinator.takeovers.stand_by(record, now_ns=now_ns)
                if self._may_have_ended(record) and (
                    context := self._contexts.single_takeover(record.client)
                ):
                    context.attempt.may_have_ended = True
        self._own_clients.counters_read(tuple(counters), now_ns=now_ns)
        if not self._present:
            self._counters.clear()

    def _may_have_ended(self, absent: ClientRecord) -> bool:
        """True if the IKE daemon had the client, and still has others. It must not be presumed then."""
        is_bound = self._advertised_addresses.binds_clients(absent.state.ike_sa.local.address)
        was_here = not absent.presumed and all(key.creator.gateway == self._me.gateway for key in absent.keys)
        return is_bound and was_here and self._has_same_ike_daemon

    def hear_of_redirects(self, redirector: GatewayInstance) -> None:
        """Note that a gateway's previous instance died before reporting its redirects of our clients."""
        self._redirectors[redirector] = self._replicator.take_lost(redirector)

    def take_redirected(self, *, now_ns: int) -> Iterator[tuple[GatewayInstance, ClientId]]:
        """Once adoption has settled, yield the clients to reclaim if they stay silent.

        Each client comes with the instance that may have redirected it, and is treated as if that instance
        had given it up. An instance that had no copies from our current instance redirected clients before
        our restart, so any adopted client may be affected.
        """
        if not self.has_settled or not self._redirectors:
            return
        redirectors, self._redirectors = self._redirectors, {}
        found = [context.client for context in self._contexts.all_ours() if _was_adopted(context)]
        for redirector, lost in redirectors.items():
            if not lost and now_ns < self._adopting_until_ns:
                # mark: redirects-of-any-client-noted
                self._redirectors_of_any[redirector] = None
            for client in lost or found:
                yield redirector, client

    def redirectors_of(self, context: ClientContext, *, now_ns: int) -> tuple[GatewayInstance, ...]:
        """Instances that may have redirected a newly reported client, if it may predate our restart."""
        return (
            tuple(self._redirectors_of_any)
            if now_ns < self._adopting_until_ns and _was_adopted(context)
            else ()
        )

    def by_present_ids(self, message: AnswerOffers) -> AnswerOffers:
        """Translate the client IDs in a gateway's answers, which come from its copies, to current IDs."""
        answers = (
            msgspec.structs.replace(each, client=self._current_ids.get(each.client, each.client))
            for each in message.answers
        )
        return AnswerOffers(answers=tuple(answers))

    def lost(self, client: ClientId, epoch: Epoch, *, is_here: bool = False) -> None:
        """Release a client that we own but no longer serve, so that a replica takes it over.

        Args:
            is_here: the client still sends to us. In a mesh without copies, we take it over again ourselves.
        """
        context = self._contexts.ours(client)
        if context is not None and context.record.epoch == epoch:
            if not context.installed.is_lost and _awaits_reclaim(context):
                # The reclaim would have moved above the other gateway's numbers. Now the next owner has to.
                # mark: released-during-reclaim
                self._replicator.note_sent_by_others(client, ceilings_after_takeover(context.record))
            context.installed.is_lost = True
            self.release_if_lost(context)
            if is_here and not self._replicator.keeps_copies:
                self._orphans[client] = None

    def release_if_lost(self, context: ClientContext) -> None:
        """Release a client that we no longer serve, once a replica has acknowledged its record."""
        # mark: release-after-first-copy
        if context.installed.is_lost and context.owned.acknowledged_by():
            # mark: lost-client-released
            self.release(context)

    def release(self, context: ClientContext, why: str = "") -> None:
        """Give up an owned client. This gateway becomes its last standby."""
        addresses, address = self._advertised_addresses, context.ike_sa.local.address
        has_moved = addresses.is_service_address(address) and not addresses.is_address_here(address)
        why = why or (ADDRESS_MOVED if has_moved else NOT_IN_CHARON)
        self._notifications.client_releasing(context)
        self._release([self._contexts.disown(context, is_released=True)], why)

    def take_released_at(self) -> dict[IpAddress, tuple[GatewayInstance, ...]]:
        """The gateway addresses of clients released since the last call, each with the clients' replicas."""
        released_at, self._released_at = self._released_at, {}
        return released_at

    def _take_back(self, client: ClientId, now_ns: int) -> None:
        """Take over a lost client of which no replica has a copy, as if it had presented a ticket."""
        context = self._contexts.ours(client)
        if context is None or not context.installed.is_lost:
            return
        record, taken = context.record, context.evidence.taken
        if taken is not None and self._peers.is_alive(taken.owner):
            # A former owner that offered the client, and missed the takeover, would keep waiting for it.
            # mark: client-left-to-former-owner
            self._notices.leave_to(taken, taken.owner)
        self._contexts.disown(context)
        self._outbox.do(RemoveClient(client=client, epoch=record.epoch, state=record.state))
        from_ticket = record.as_from_ticket()
        self._store.put(RecordCopy(record=from_ticket))
        self._coordinator.hear_release(self._me, (RecordVersion.of(from_ticket),), now_ns=now_ns)

    def settle_all(self, *, now_ns: int) -> None:
        """Settle all reported clients now, without batching."""
        self.settle(tuple(self._present), now_ns=now_ns)

    def settle_owner_of(self, outbound_spi: int, *, now_ns: int) -> None:
        """Settle the client that has this SA. Kernel events name only the SPI, not the client."""
        owners = [
            client
            for client in self._present
            if (record := self._unsettled.get(client)) is not None
            and any(key.outbound_spi == outbound_spi for key in record.keys)
        ]
        self.settle(owners, now_ns=now_ns)

    def _take_returned(self, requester: RecoveryRequester) -> None:
        self._returned.extend(requester.finish())
        self._examine_batch()

    def _examine_batch(self) -> None:
        """Examine a batch of records. After the last batch, ask the driver to find their clients."""
        requester = self._requester
        assert requester is not None
        taken = []
        for _ in range(min(LOOKED_AT_AT_ONCE, len(self._returned))):
            record = self._with_local_address(self._returned.popleft())
            if record.client in self._inherited.on_trial:
                own = self._unsettled[record.client]
                self._inherited.on_trial[record.client] = with_numbers_of(own, record)
                self._unsettled[record.client] = with_numbers_of(record, own)
            if record.client in self._unsettled or self._is_owned(record) or self._discard_if_moot(record):
                continue
            if self._is_accounted_for(record.client):
                taken.append(record)
                continue
            served = tuple(self._connections.served_here(record))
            if any(context.installed.adopted_ns is None for context in served):
                # The client is already served under a new ID: either the IKE daemon reported it before its
                # record arrived, or it has reconnected.
                # mark: old-record-dropped-everywhere
                self._drop_everywhere(record)
                for context in served:
                    if context.record.state.shares_ike_sa(record.state):
                        # mark: former-client-id-remembered
                        self._current_ids[record.client] = context.client
                if len(self._current_ids) > REMEMBERED_MAX:
                    del self._current_ids[next(iter(self._current_ids))]
                continue
            self._look_for(self._inherited.newer_of(record))
        self._release(taken, MOVED_EARLIER)
        for record in () if self._returned else self._inherited.take_unreturned(LOOKED_AT_AT_ONCE):
            is_here = record.client in self._replicator or self._is_accounted_for(record.client)
            if not is_here and not any(self._connections.served_here(record)):
                self._inherited.on_trial[record.client] = None
                self._look_for(record)
        if self._has_unexamined or (self._has_asked and not self._unasked):
            return
        # Send one request for all clients, because the IKE daemon queries any client that we do not name.
        clients, self._unasked, self._has_asked = tuple(self._unasked), [], True
        without_keys = tuple(client for client, record in self._unsettled.items() if record.is_from_ticket)
        inherited = tuple(self._inherited.on_trial)
        self._outbox.do(AdoptClients(clients=clients, without_keys=without_keys, inherited=inherited))

    def _look_for(self, record: ClientRecord) -> None:
        self._unsettled[record.client] = record
        self._unasked.append((record.client, record.state))

    def _with_local_address(self, record: ClientRecord) -> ClientRecord:
        """A gateway that took a client from us knows only our public address. Our SAs have the local one."""
        ike_sa = record.state.ike_sa
        address = self._advertised_addresses.as_local(ike_sa.local.address)
        if address == ike_sa.local.address:
            return record
        state = with_endpoints(record.state, local=Endpoint(address, ike_sa.local.port), remote=ike_sa.remote)
        return msgspec.structs.replace(record, state=state)

    def _own(self, record: ClientRecord, now_ns: int) -> None:
        record = self._merge_duplicate(record)
        epoch = Epoch.above(record.epoch.counter, self._me.boot)
        copy = self._store.peek(record.client)
        if copy is not None and copy.epoch < epoch:
            # A former owner sent us its copy before we knew that the client is here.
            self._coordinator.takeovers.superseded(record.client, None, now_ns=now_ns)
            self._store.take(record.client)
        adopted = msgspec.structs.replace(record, epoch=epoch, sequence=1)
        context = self._contexts.own(adopted, former=self._replicas_of(record))
        ike_sa = record.state.ike_sa
        context.installed.adopted_ns = now_ns
        if record.last_redirect is not None and record.last_redirect.spis == ike_sa.spis:
            # mark: lost-answer-recovered
            context.watch_message_ids().uncached = ike_sa.message_id_responder - 1
        self._outbox.report("client-adopted", client=record.client)
        self._outbox.do(route_of(context.record))
        if record.epoch.counter:
            self._used_message_ids.recover(context, now_ns=now_ns)
        else:
            # The record came from a gateway that took the client over. Sending its outstanding requests would
            # redirect the client away from that gateway.
            # mark: returned-client-not-redirected
            self._replicator.note_untaken(record.client, None)
            # Its message IDs are not those of our IKE daemon either.
            context.watch_message_ids().passed = 0
        if record.is_from_ticket or any(
            key.creator.gateway != self._me.gateway or key.ceiling > CREATOR_CEILING for key in record.keys
        ):
            # The client was taken over, and the previous instance may have died before rekeying it. Or the
            # record was made from a ticket, and has no CHILD_SA keys.
            self._rekeys.schedule(record.client, now_ns=now_ns)
        self._notifications.client_adopted(context, now_ns)

    def _merge_duplicate(self, record: ClientRecord) -> ClientRecord:
        """Merge in a duplicate that the IKE daemon reported under a new ID while the search was in progress.

        The IKE daemon uses the record's ID from now on, so nothing else would delete the duplicate. Replicas
        may hold lanes of the client's keys under the duplicate's ID. No lanes can therefore be granted under
        the record's ID, and that shortage triggers a rekey.
        """
        for context in tuple(self._connections.served_here(record)):
            known = context.record
            # mark: adopted-client-deduplicated
            if record.state.shares_ike_sa(known.state):
                self._own_clients.deleted(known.client, None)
                keys = {key.outbound_spi: key for key in (*known.keys, *record.keys)}
                record = msgspec.structs.replace(record, state=known.state, keys=tuple(keys.values()))
                record = record.with_counters(())
        return record

    def _is_owned(self, record: ClientRecord) -> bool:
        """True if we already own the client. If so, notify the gateways that returned its record."""
        if record.client not in self._replicator:
            return False
        if self._requester is not None:
            for keeper in self._requester.take_keepers(record.client):
                self._announcer.tell(keeper, record.client)
        return True

    def _discard_if_moot(self, record: ClientRecord) -> bool:
        """True for a record that another owner has returned only for a cleanup that this host does not need.

        Removing thousands of absent clients would take them out of their groups if that owner failed now.
        """
        is_moot = self.was_host_empty and not record.epoch.counter
        if is_moot and self._requester is not None:
            self._requester.take_keepers(record.client)
        return is_moot

    def _has_moved_on(self, record: ClientRecord) -> bool:
        """True if a copy from another gateway shows that the client confirmed a later redirect there."""
        copy = self._store.get(record.client)
        return copy is not None and confirmed_later(copy.last_confirmed, record.last_confirmed) is True

    def _is_accounted_for(self, client: ClientId) -> bool:
        """True if the client's local SAs belong to a takeover in progress or are being deleted.

        The previous instance cannot have left any SAs then, or installing them would have failed.
        """
        # A client of a group has no context yet, but may already have its SAs.
        context = self._contexts.detach(client) or self._contexts.get(client)
        return context is not None and (context.state in INSTALLED or context.is_leaving)

    def _release(self, records: Iterable[ClientRecord], why: str = GONE_AT_START) -> None:
        """Remove absent clients' remaining kernel state, and notify the gateways that have their records."""
        released: dict[GatewayName, list[RecordVersion]] = {}
        taken: dict[GatewayName, list[Ownership]] = {}
        for record in records:
            if (end := self._shared.ended.get(record.client)) is None or not end.covers(record):
                self._outbox.report("client-released", client=record.client, detail=why)
            if not self._is_accounted_for(record.client):
                # mark: recovered-record-released
                self._removals.release(record)
            # A gateway that returned the record may no longer be a replica, and would wait forever.
            replicas = dict.fromkeys(self._replicas_of(record))
            copy = self._store.peek(record.client)
            if copy is not None and copy.epoch > record.epoch:
                # The new owner may not know every gateway that has a copy from us.
                ownership = Ownership.of(copy.unpack())
                for name in replicas:
                    taken.setdefault(name, []).append(ownership)
                # The announcement is sent only once.
                # mark: earlier-instances-copies-dropped
                self._replicator.drop_superseded(record, replicas, copy.owner)
                continue
            if record.epoch.counter:
                # Epoch 0 marks a record returned by the client's new owner, which already serves it.
                self._replicator.release(record.client, replicas)
                self._relays.released(record)
                self._released_at[record.state.ike_sa.local.address] = record.replicas
            for name in replicas:
                released.setdefault(name, []).append(RecordVersion.of(record))
        for name, ownerships in taken.items():
            for told in in_parts(ownerships) if name in self._keyring else ():
                self._outbox.send(name, AnnounceOwnership(ownerships=told))
        for name, versions in released.items():
            for part in in_parts(versions) if name in self._keyring else ():
                self._outbox.send(name, ReleaseRecords(versions=part))

    def _replicas_of(self, record: ClientRecord) -> tuple[GatewayName, ...]:
        """The gateways that returned the record, and the replicas that the record lists."""
        keepers = self._requester.take_keepers(record.client) if self._requester is not None else ()
        return (*keepers, *(replica.gateway for replica in record.replicas))

    def _drop_everywhere(self, record: ClientRecord) -> None:
        for name in dict.fromkeys(self._replicas_of(record)):
            if name in self._keyring:
                self._outbox.send(name, DropRecords(versions=(RecordVersion.of(record),)))


def _awaits_reclaim(context: ClientContext) -> bool:
    """True if the client has not answered us since another gateway may have served it."""
    return context.ended_redirect is not None or (context.window is not None and context.window.is_reclaim)


def _was_adopted(context: ClientContext) -> bool:
    """True if the previous instance may have left this client here, with or without a record.

    A client that has just connected briefly looks the same, but reclaiming it is harmless.
    """
    record = context.record
    is_without_record = record.state.is_bare or record.adopted_ike_sa == context.ike_sa.spis
    return is_without_record or context.installed.adopted_ns is not None


def clients_named_in(message: StateMessage) -> tuple[ClientId, ...]:
    """The clients that must be settled before this message about their ownership is handled.

    Empty for messages that change nothing at an owner.
    """
    match message:
        case PutRecords(copies=copies):
            return tuple(copy.record.client for copy in copies)
        case Claim(claims=claims):
            return tuple(claim.client for claim in claims)
        case ClaimGroup(clients=clients):
            return clients
        case AnnounceOwnership(ownerships=ownerships):
            return tuple(ownership.client for ownership in ownerships)
        case OfferClients(offers=offers):
            return tuple(offer.client for offer in offers)
        case CloseWindows(updates=updates):
            return tuple(update.client for update in updates)
        case _:
            return ()
