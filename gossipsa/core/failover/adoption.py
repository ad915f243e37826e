"""After a start: what an earlier boot of ours owned is found again, and adopted or released.

A gateway daemon that died alone left its clients with the IKE daemon and the kernel. Their records come back
from the replicas (`RecoveryRequester`); the IKE daemon says which of the clients it still has.

There may be a hundred thousand: they are taken up some at a time, so that the mesh hears of us meanwhile.
Each is owned, or released, in one go, and before anything that names it is looked at: nobody can tell that
not all were at once.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from itertools import islice

import msgspec

from gossipsa.core.failover.announcer import Announcer
from gossipsa.core.failover.client_context import ClientContext
from gossipsa.core.failover.client_contexts import REMEMBERED_MAX
from gossipsa.core.failover.connections import Connections
from gossipsa.core.failover.coordinator import Coordinator
from gossipsa.core.failover.installing import Removals
from gossipsa.core.failover.numbers import PacedRekeys
from gossipsa.core.failover.own_clients import OwnClients
from gossipsa.core.failover.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.redirect import with_endpoints
from gossipsa.core.failover.route_generations import route_of
from gossipsa.core.failover.states import INSTALLED
from gossipsa.core.failover.used_message_ids import UsedMessageIds
from gossipsa.core.model.effects import AdoptClients, RemoveClient
from gossipsa.core.model.failover_messages import (
    AnnounceOwnership,
    AnswerOffers,
    Claim,
    CloseWindows,
    OfferClients,
    Ownership,
)
from gossipsa.core.model.inputs import ClientsAdopted
from gossipsa.core.model.outbox import StateMessage
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import (
    DropRecords,
    PutRecords,
    RecordCopy,
    RecordVersion,
    ReleaseRecords,
    ReturnRecords,
    in_parts,
)
from gossipsa.core.model.sent_request import obeyed_later
from gossipsa.core.replication.recovery_requester import RecoveryRequester
from gossipsa.core.replication.replicator import CREATOR_CEILING
from gossipsa.identifiers import ClientId, Endpoint, Epoch, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, SaCounters
from gossipsa.wire.keyring import Keyring

LOOKED_AT_AT_ONCE = 1_024
"""Records that came back: some 10 ms of work."""
SETTLED_AT_ONCE = 96
"""Clients owned or released: the same."""
FOUND_WITHIN_NS = 20_000_000_000
"""After the first word of the IKE daemon: until then it has told of all that it had before our start."""


class Adoption(FailoverComponent):
    """Recalls records, has the driver look for their clients, and owns those that are there."""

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
    ) -> None:
        super().__init__(shared)
        self._keyring = keyring
        self._coordinator = coordinator
        self._removals = removals
        self._announcer = announcer
        self._own_clients = own_clients
        self._connections = connections
        self._used_message_ids = used_message_ids
        self._rekeys = rekeys
        self._recall: RecoveryRequester | None = None
        self._returned: deque[ClientRecord] = deque()
        """Records that are yet to be looked at."""
        self._recalled: dict[ClientId, ClientRecord] = {}
        """Those whose clients the driver looks for, or has found out about."""
        self._unasked: list[tuple[ClientId, ClientState]] = []
        self._has_asked = False
        self._present: dict[ClientId, bool] = {}
        """Clients yet to be owned, or released: whether they are there."""
        self._counters: dict[int, SaCounters] = {}
        """Of those that are there, by inbound SPI."""
        self._has_heard = False
        self._forsaken: dict[ClientId, None] = {}
        """Clients that nothing serves, here or elsewhere."""
        self._callers: dict[GatewayInstance, tuple[ClientId, ...]] = {}
        """Gateways that may have told clients of an earlier boot of ours to come, and have died since."""
        self._callers_of_any: dict[GatewayInstance, None] = {}
        """Those of them that may have called whoever is yet to be found."""
        self._finding_until_ns = 0
        self._present_ids: dict[ClientId, ClientId] = {}
        """Of clients whose records came too late, by the ids of those."""
        self._released_at: dict[IpAddress, tuple[GatewayInstance, ...]] = {}

    @property
    def has_started(self) -> bool:
        return self._recall is not None

    @property
    def has_settled(self) -> bool:
        """True once it is known which clients an earlier boot left here, and they are ours."""
        return self._has_heard and not self._present

    @property
    def is_settling(self) -> bool:
        """True while there are clients that came back and are neither ours nor released yet."""
        return bool(self._recalled)

    def is_finding(self, *, now_ns: int) -> bool:
        """True while the IKE daemon may still report clients that it served before this instance started."""
        return not self._has_heard or now_ns < self._finding_until_ns

    def start(self, *, is_alone: bool, now_ns: int) -> None:
        """The time for answers begins; with nobody to ask it ends at once."""
        self._recall = RecoveryRequester(me=self._me.gateway, now_ns=now_ns)
        if is_alone:
            self._recall.joined()

    def stood_still(self, late_ns: int) -> None:
        """We had no turn for so long."""
        if self._recall is not None:
            self._recall.stood_still(late_ns)

    def gateway_joined(self, name: GatewayName, *, live: int) -> None:
        """It is asked, once there has been a start, if it is one of few live ones."""
        if self._recall is not None:
            self._recall.ask(name, live=live)

    def gateway_lost(self, name: GatewayName) -> None:
        """A gateway failed or left: nobody waits for its answer."""
        if self._recall is not None:
            self._recall.forget(name)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        if self._returned or self._present or self._forsaken:
            return now_ns
        return None if self._recall is None else self._recall.next_deadline_ns(now_ns=now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Goes on with what is too much for one run."""
        forsaken, self._forsaken = self._forsaken, {}
        for client in forsaken:
            self._take_back(client, now_ns)
        if self._returned:
            self._look_at_some()
        if self._present:
            self.settle(tuple(islice(self._present, SETTLED_AT_ONCE)), now_ns=now_ns)

    def finish(self, *, has_joined: bool, now_ns: int) -> None:
        """Ends a run of the core: asks whom it is time to ask, and looks whether all have answered."""
        if self._recall is None:
            return
        if has_joined:
            self._recall.joined()
        for name, question in self._recall.take_questions(now_ns=now_ns):
            self._outbox.send(name, question)
        if self._recall.is_due(now_ns=now_ns):
            self._take_returned(self._recall)

    def hear_return(self, sender: GatewayInstance, message: ReturnRecords, *, now_ns: int) -> None:
        """Records of ours, from one that keeps them or took them over."""
        recall = self._recall
        assert recall is not None
        refused = recall.hear(sender.gateway, message, now_ns=now_ns)
        if refused:
            self._outbox.report("record-refused", gateway=sender.gateway, count=refused)
        if not recall.running and message.last:
            self._take_returned(recall)

    def adopted(self, event: ClientsAdopted, *, now_ns: int) -> None:
        """The driver has looked: clients that are there are ours again, above the epoch that they had."""
        self._present |= dict.fromkeys(event.clients, True) | dict.fromkeys(event.absent, False)
        self._counters.update({entry.inbound_spi: entry for entry in event.counters})
        self.settle(tuple(islice(self._present, SETTLED_AT_ONCE)), now_ns=now_ns)
        if not self._has_heard:
            self._finding_until_ns = now_ns + FOUND_WITHIN_NS
        self._has_heard = True

    def found(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon speaks of a client: it was there, even if the driver has not said so yet."""
        if client in self._recalled:
            self._present.setdefault(client, True)
            self.settle((client,), now_ns=now_ns)

    def settle(self, clients: Iterable[ClientId], *, now_ns: int) -> None:
        """Owns or releases those of whom the driver has told, and of whom nothing was made yet."""
        counters: list[SaCounters] = []
        absent = []
        for client in clients:
            if client not in self._present:
                continue
            is_present = self._present.pop(client)
            record = self._recalled.pop(client, None)
            if record is None:
                if not is_present:
                    # It was found, and is gone since.
                    self._own_clients.deleted(client)
                continue
            if self._is_owned(record):
                continue
            if is_present and not self._contexts.is_leaving(client) and not self._has_moved_on(record):
                self._own(record, now_ns)
                spis = (child.inbound_spi for child in record.state.children)
                counters += [self._counters.pop(spi) for spi in spis if spi in self._counters]
            else:
                absent.append(record)
        self._release(absent)
        self._own_clients.counters_read(tuple(counters), now_ns=now_ns)
        if not self._present:
            self._counters.clear()

    def hear_of_calls(self, caller: GatewayInstance) -> None:
        """An earlier boot of a gateway died before it could tell whom of our clients it had called."""
        self._callers[caller] = self._replicator.take_lost(caller)

    def take_called(self, *, now_ns: int) -> Iterator[tuple[GatewayInstance, ClientId]]:
        """Once it is known which clients are here: those to call back, unless they speak, as if each caller
        had left them to us. One that had no records of ours in our time called them before that: it may have
        been any of those that were found again."""
        if not self.has_settled or not self._callers:
            return
        callers, self._callers = self._callers, {}
        found = [case.client for case in self._contexts.all_ours() if _was_found(case)]
        for caller, lost in callers.items():
            if not lost and now_ns < self._finding_until_ns:
                # mark: redirects-of-any-client-noted
                self._callers_of_any[caller] = None
            for client in lost or found:
                yield caller, client

    def callers_of(self, case: ClientContext, *, now_ns: int) -> tuple[GatewayInstance, ...]:
        """The same of a client that is new to us: it may have been there before, and have no record."""
        return tuple(self._callers_of_any) if now_ns < self._finding_until_ns and _was_found(case) else ()

    def by_present_ids(self, message: AnswerOffers) -> AnswerOffers:
        """A taker tells of its call by the id that its copy has."""
        answers = (
            msgspec.structs.replace(each, client=self._present_ids.get(each.client, each.client))
            for each in message.answers
        )
        return AnswerOffers(answers=tuple(answers))

    def lost(self, client: ClientId, epoch: Epoch, *, is_here: bool = False) -> None:
        """Nothing here serves a client that is ours: whoever has a copy of its record takes it over.

        Args:
            is_here: it speaks to us. Where there are no copies it is called from here once more.
        """
        case = self._contexts.ours(client)
        if case is not None and case.record.epoch == epoch:
            case.installed.lose()
            self.release_if_lost(case)
            if is_here and not self._replicator.keeps_copies:
                self._forsaken[client] = None

    def release_if_lost(self, case: ClientContext) -> None:
        """A client that nothing here serves, if there is a copy by now."""
        # mark: release-after-first-copy
        if case.installed.is_lost and case.owned.acknowledged_by():
            # mark: lost-client-released
            self._release([self._contexts.disown(case, is_released=True)])

    def take_released_at(self) -> dict[IpAddress, tuple[GatewayInstance, ...]]:
        """To which addresses clients speak that were released since the last call, and who has copies."""
        released_at, self._released_at = self._released_at, {}
        return released_at

    def _take_back(self, client: ClientId, now_ns: int) -> None:
        """Nothing serves a client, and nobody else has its record: it is called as if it had brought that."""
        case = self._contexts.ours(client)
        if case is None or not case.installed.is_lost:
            return
        record, taken = case.record, case.whereabouts.taken
        if taken is not None and self._peers.is_alive(taken.owner):
            # One that offered it, and has not heard that it came, would wait for that.
            # mark: client-left-to-former-owner
            self._notices.leave_to(taken, taken.owner)
        self._contexts.disown(case)
        self._outbox.do(RemoveClient(client=client, epoch=record.epoch, state=record.state))
        brought = record.as_brought()
        self._store.put(RecordCopy(record=brought))
        self._coordinator.hear_release(self._me, (RecordVersion.of(brought),), now_ns=now_ns)

    def settle_all(self, *, now_ns: int) -> None:
        """At once, however many."""
        self.settle(tuple(self._present), now_ns=now_ns)

    def settle_owner_of(self, outbound_spi: int, *, now_ns: int) -> None:
        """Whoever may have an SA: the kernel tells of it, and does not know the client."""
        owners = [
            client
            for client in self._present
            if (record := self._recalled.get(client)) is not None
            and any(key.outbound_spi == outbound_spi for key in record.keys)
        ]
        self.settle(owners, now_ns=now_ns)

    def _take_returned(self, recall: RecoveryRequester) -> None:
        self._returned.extend(recall.finish())
        self._look_at_some()

    def _look_at_some(self) -> None:
        """Asks the driver for the clients of the records that came, once all were looked at."""
        recall = self._recall
        assert recall is not None
        taken = []
        for _ in range(min(LOOKED_AT_AT_ONCE, len(self._returned))):
            record = self._with_local_address(self._returned.popleft())
            if record.client in self._recalled or self._is_owned(record):
                continue
            if self._is_accounted_for(record.client):
                taken.append(record)
                continue
            served = tuple(self._connections.served_here(record))
            if any(case.installed.found_ns is None for case in served):
                # The IKE daemon told of the client before its record came, and so it became a new one; or it
                # has connected anew.
                # mark: old-record-dropped-everywhere
                self._drop_everywhere(record)
                for case in served:
                    if case.record.state.shares_ike_sa(record.state):
                        # mark: former-client-id-remembered
                        self._present_ids[record.client] = case.client
                if len(self._present_ids) > REMEMBERED_MAX:
                    del self._present_ids[next(iter(self._present_ids))]
                continue
            self._recalled[record.client] = record
            self._unasked.append((record.client, record.state))
        self._release(taken)
        if self._returned or (self._has_asked and not self._unasked):
            return
        # One question for all: the IKE daemon asks its clients who they are if nobody names them.
        clients, self._unasked, self._has_asked = tuple(self._unasked), [], True
        self._outbox.do(AdoptClients(clients=clients))

    def _with_local_address(self, record: ClientRecord) -> ClientRecord:
        """A gateway that took a client from us knows only our public address. Our SAs have the local one."""
        ike_sa = record.state.ike_sa
        address = self._advertised_addresses.as_local(ike_sa.local.address)
        if address == ike_sa.local.address:
            return record
        state = with_endpoints(record.state, local=Endpoint(address, ike_sa.local.port), remote=ike_sa.remote)
        return msgspec.structs.replace(record, state=state)

    def _own(self, record: ClientRecord, now_ns: int) -> None:
        record = self._as_known_meanwhile(record)
        epoch = Epoch.above(record.epoch.counter, self._me.boot)
        kept = self._store.peek(record.client)
        if kept is not None and kept.epoch < epoch:
            # A former owner sent us a copy of its own before we knew that the client is here.
            self._coordinator.takeovers.superseded(record.client, None, now_ns=now_ns)
            self._store.take(record.client)
        adopted = msgspec.structs.replace(record, epoch=epoch, sequence=1)
        case = self._contexts.own(adopted, former=self._holders(record))
        ike_sa = record.state.ike_sa
        case.installed.adopt(ike_sa, now_ns)
        if record.last_redirect is not None and record.last_redirect.spis == ike_sa.spis:
            # mark: lost-answer-recovered
            case.installed.doubt_last_answer(ike_sa)
        self._outbox.report("client-adopted", client=record.client)
        self._outbox.do(route_of(case.record))
        if record.epoch.counter:
            self._used_message_ids.recover(case, now_ns=now_ns)
        else:
            # Its taker has returned it: what that one has yet to send would call the client away from there.
            # mark: returned-client-not-redirected
            self._replicator.note_untaken(record.client, None)
        if record.is_brought or any(
            key.creator.gateway != self._me.gateway or key.ceiling > CREATOR_CEILING for key in record.keys
        ):
            # It was taken over, and an earlier boot may not have come to rekey it. Or the record is of a
            # ticket, and has no keys of CHILD_SAs.
            self._rekeys.schedule(record.client, now_ns=now_ns)

    def _as_known_meanwhile(self, record: ClientRecord) -> ClientRecord:
        """The IKE daemon may have told of the client under a new id when it was already asked for this one,
        by which it calls it from now on. Nobody else would end what we made of the new id.

        Replicas may have lanes of its keys under that id. So there are none to give under this one: the lack
        of them leads to a rekey.
        """
        for case in tuple(self._connections.served_here(record)):
            known = case.record
            # mark: adopted-client-deduplicated
            if record.state.shares_ike_sa(known.state):
                self._own_clients.deleted(known.client)
                keys = {key.outbound_spi: key for key in (*known.keys, *record.keys)}
                record = msgspec.structs.replace(record, state=known.state, keys=tuple(keys.values()))
                record = record.with_counters(())
        return record

    def _is_owned(self, record: ClientRecord) -> bool:
        """True if the client is ours anyway, perhaps since its record was asked for: its keepers are told."""
        if record.client not in self._replicator:
            return False
        if self._recall is not None:
            for keeper in self._recall.take_keepers(record.client):
                self._announcer.tell(keeper, record.client)
        return True

    def _has_moved_on(self, record: ClientRecord) -> bool:
        """True if the client has obeyed another gateway since, whose copy came before our own record did."""
        kept = self._store.get(record.client)
        return kept is not None and obeyed_later(kept.obeyed, record.obeyed) is True

    def _is_accounted_for(self, client: ClientId) -> bool:
        """True if what is here of a client is of a takeover under way, or being deleted: an earlier boot left
        nothing, or it had failed."""
        case = self._contexts.get(client)
        return case is not None and (case.state in INSTALLED or case.is_leaving)

    def _release(self, records: Iterable[ClientRecord]) -> None:
        """Ends what the kernel may have of clients that are gone, and tells those who keep their records."""
        released: dict[GatewayName, list[RecordVersion]] = {}
        taken: dict[GatewayName, list[Ownership]] = {}
        for record in records:
            self._outbox.report("client-released", client=record.client)
            if not self._is_accounted_for(record.client):
                # mark: recovered-record-released
                self._removals.release(record)
            # Who returned a record may be no replica any more, and would wait for us for ever.
            holders = dict.fromkeys(self._holders(record))
            kept = self._store.peek(record.client)
            if kept is not None and kept.epoch > record.epoch:
                # Its taker may not know all who have a copy of ours.
                ownership = Ownership.of(kept.unpack())
                for name in holders:
                    taken.setdefault(name, []).append(ownership)
                continue
            if record.epoch.counter:
                # The lowest epoch is that of a record which its taker has returned: that one serves it.
                self._replicator.release(record.client)
                self._released_at[record.state.ike_sa.local.address] = record.replicas
            for name in holders:
                released.setdefault(name, []).append(RecordVersion.of(record))
        for name, ownerships in taken.items():
            for told in in_parts(ownerships) if name in self._keyring else ():
                self._outbox.send(name, AnnounceOwnership(ownerships=told))
        for name, versions in released.items():
            for part in in_parts(versions) if name in self._keyring else ():
                self._outbox.send(name, ReleaseRecords(versions=part))

    def _holders(self, record: ClientRecord) -> tuple[GatewayName, ...]:
        """Who returned the record, and who keeps it by its own word."""
        keepers = self._recall.take_keepers(record.client) if self._recall is not None else ()
        return (*keepers, *(holder.gateway for holder in record.replicas))

    def _drop_everywhere(self, record: ClientRecord) -> None:
        for name in dict.fromkeys(self._holders(record)):
            if name in self._keyring:
                self._outbox.send(name, DropRecords(versions=(RecordVersion.of(record),)))


def _was_found(case: ClientContext) -> bool:
    """True for a client that an earlier boot may have left here, with a record or without. One that has just
    connected looks the same for a moment: to call it back does no harm."""
    record = case.record
    is_without_record = record.state.is_bare or record.found_ike_sa == case.ike_sa.spis
    return is_without_record or case.installed.found_ns is not None


def clients_named_in(message: StateMessage) -> tuple[ClientId, ...]:
    """Of whom another gateway speaks when it says who owns them, or will: they have to be ours, or released,
    before that. None for messages that change nothing at an owner."""
    match message:
        case PutRecords(copies=copies):
            return tuple(copy.record.client for copy in copies)
        case Claim(claims=claims):
            return tuple(claim.client for claim in claims)
        case AnnounceOwnership(ownerships=ownerships):
            return tuple(ownership.client for ownership in ownerships)
        case OfferClients(offers=offers):
            return tuple(offer.client for offer in offers)
        case CloseWindows(updates=updates):
            return tuple(update.client for update in updates)
        case _:
            return ()
