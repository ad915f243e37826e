"""Keeps a former client's record until another gateway's IKE daemon has the client (rule R15).

A **departure** begins when this gateway releases a client or completes its switchover. It has two stages:

- No new owner is known. The record is in the store, and this gateway is the client's last standby
  (`Takeovers.stand_by`). If that copy is dropped, the session has ended.
- A **successor** owns the client. The store has the successor's copy or none, so the record is kept here. If
  the successor is lost, the departure returns to the first stage.

Nothing here sends to a client or chooses sequence numbers: an ordinary takeover brings the client back.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from itertools import islice

from msgspec.structs import replace

from gossipsa.core.failover.keys.lane_sharing import LaneSharing
from gossipsa.core.failover.state.departure_table import Departure
from gossipsa.core.failover.state.move import Rival
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.failover.takeover.takeovers import Takeovers
from gossipsa.core.model.failover_messages import AskImports, TellImports
from gossipsa.core.model.members import is_running
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import (
    AcknowledgeRecords,
    PutRecords,
    RecordCopy,
    RecordVersion,
    ReleaseRecords,
    in_parts,
)
from gossipsa.core.replication.delivery import RECORDS_A_FRAME_MAX
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import ROUND_PACKETS
from gossipsa.ipsec.security_association import SaCounters

_MS = 1_000_000
_REVIEW_NS = 100 * _MS
_BUSY_REVIEW_NS = 400 * _MS
"""With many clients, answering would take time from the successor's imports."""
_IDLE_REVIEW_NS = 1_000 * _MS
_IDLE_NS = 5_000 * _MS
"""Reviews slow down when no departure has made progress for this long."""
_REVIEWED_AT_ONCE = 512


class Departures(FailoverComponent):
    """Follows the former clients that no other gateway's IKE daemon is known to have."""

    def __init__(
        self,
        shared: FailoverDependencies,
        *,
        takeovers: Takeovers,
        lanes: LaneSharing,
    ) -> None:
        super().__init__(shared)
        self._takeovers = takeovers
        self._lanes = lanes
        self._departures = shared.departures
        self._reviewed_ns = self._progress_ns = 0

    # Queries

    def is_unconfirmed(self, client: ClientId) -> bool:
        """True if a drain must wait for the client."""
        return client in self._departures and client not in self._replicator

    def has_unconfirmed(self) -> bool:
        return any(map(self.is_unconfirmed, self._departures))

    # Inputs

    def begin(self, record: ClientRecord, now_ns: int) -> None:
        """Keep the last record of a client that this gateway has owned."""
        if not self._departures:
            self._reviewed_ns = now_ns
        self._departures.add(Departure(record, now_ns + self._settings.hold_ns))
        self._lanes.hold_back(record.client)
        self._progress_ns = now_ns

    def switched_over(self, record: ClientRecord, target: Rival, now_ns: int) -> None:
        self.begin(record, now_ns)
        self._departures.succeeded(record.client, target)

    def removed(self, client: ClientId, counters: tuple[SaCounters, ...]) -> None:
        """Keep the kernel's last counters, so that its packets cannot be replayed if the client returns."""
        if (departure := self._departures.get(client)) is not None:
            departure.record = departure.record.with_counters(counters)

    def end_all(self) -> None:
        for client in tuple(self._departures):
            self._end(client)

    def hear_answer(self, sender: GatewayInstance, message: TellImports, *, now_ns: int) -> None:
        for client, _ in self._named(message.imported):
            self._progress_ns = now_ns
            self._end(client)
        for client, departure in self._named(message.unknown):
            if sender == departure.successor:
                self._end(client)
            elif departure.successor is None and sender not in departure.unaware:
                self._note_unaware(departure, sender, now_ns)
                self._progress_ns = now_ns

    def hear_acknowledgement(self, sender: GatewayInstance, message: AcknowledgeRecords) -> None:
        """Release the clients whose records the holder of their address has now stored."""
        released = []
        for client, departure in self._named(message.versions if self._departures else ()):
            if departure.resent_to == sender and (record := self._own_copy(client)) is not None:
                departure.record, departure.resent_to, departure.unaware = record, None, ()
                self._lanes.share_with(sender, client)
                self._replicator.release(client, (sender.gateway,))
                released.append(RecordVersion.of(record))
        if released:
            self._outbox.send(sender.gateway, ReleaseRecords(versions=tuple(released)))

    def _named(self, versions: Iterable[RecordVersion]) -> Iterator[tuple[ClientId, Departure]]:
        for version in versions:
            departure = self._departures.get(version.client)
            if departure is not None and departure.record.epoch == version.epoch:
                yield version.client, departure

    def _note_unaware(self, departure: Departure, sender: GatewayInstance, now_ns: int) -> None:
        client, replicas = departure.record.client, departure.record.replicas
        departure.unaware += (sender,)
        if (record := self._own_copy(client)) is None:
            return
        if replicas and set(replicas) <= set(departure.unaware):
            # No replica has restarted, so they have dropped the record because its session is over.
            self._takeovers.drop_copy(client, record.epoch, now_ns=now_ns)
        else:
            self._store_with(record, (each for each in record.replicas if each.gateway != sender.gateway))
            self._takeovers.hurry_if_last(client, now_ns=now_ns)

    # Reviews

    def next_deadline_ns(self) -> int | None:
        if not self._departures:
            return None
        is_idle = self._reviewed_ns >= self._progress_ns + _IDLE_NS
        review_ns = _REVIEW_NS if len(self._departures) <= _REVIEWED_AT_ONCE else _BUSY_REVIEW_NS
        return self._reviewed_ns + (_IDLE_REVIEW_NS if is_idle else review_ns)

    def tick(self, *, now_ns: int) -> None:
        """Review a batch of departures, and ask about those that go on."""
        if (due_ns := self.next_deadline_ns()) is None or now_ns < due_ns:
            return
        self._reviewed_ns = now_ns
        questions: defaultdict[GatewayName, list[RecordVersion]] = defaultdict(list)
        copies: defaultdict[GatewayName, list[RecordCopy]] = defaultdict(list)
        for client in tuple(islice(self._departures, _REVIEWED_AT_ONCE)):
            departure = self._departures.move_to_end(client)
            if self._is_over(departure, now_ns):
                self._end(client)
                continue
            if departure.successor is not None:
                asked = self._watch(departure, departure.successor, now_ns)
            else:
                asked = [each.gateway for each in departure.record.replicas]
                if (holder := self._advertised_addresses.other_holder(departure.address)) is not None:
                    asked.append(holder.gateway)
                    if (copy := self._copy_for(holder, departure)) is not None:
                        copies[holder.gateway].append(copy)
            for name in dict.fromkeys(asked):
                questions[name].append(RecordVersion.of(departure.record))
        for name, resent in copies.items():
            for some in in_parts(resent, RECORDS_A_FRAME_MAX):
                self._outbox.send(name, PutRecords(copies=some))
        for name, versions in questions.items():
            if self._peers.is_live(name):
                for part in in_parts(versions):
                    self._outbox.send(name, AskImports(versions=part))

    def _is_over(self, departure: Departure, now_ns: int) -> bool:
        client = departure.record.client
        if client in self._replicator:
            # The client is back.
            return True
        if departure.successor is None and client not in self._store:
            # The copy was dropped, so keeping the record could revive an ended session.
            return True
        return now_ns >= departure.ends_ns

    def _watch(self, departure: Departure, successor: GatewayInstance, now_ns: int) -> list[GatewayName]:
        """Stand by again if the successor is lost. Return the gateways to ask about the client."""
        record = departure.record
        if is_running(self._peers, successor):
            return [successor.gateway]
        context = self._contexts.get(record.client)
        if context is not None and context.is_leaving:
            return []
        record = replace(record, replicas=tuple(dict.fromkeys((successor, *record.replicas))))
        self.begin(record, now_ns)
        if record.client not in self._store:
            self._replicator.release(record.client)
            self._takeovers.stand_by(record, now_ns=now_ns)
            context = self._contexts.single_takeover(record.client)
            if context is not None and context.state is State.WAITING:
                if self._advertised_addresses.is_address_here(departure.address):
                    self._takeovers.take_turn(context, now_ns)
                elif not self._peers.is_live(successor.gateway):
                    self._takeovers.hurry_if_last(record.client, now_ns=now_ns)
        return []

    def _copy_for(self, holder: GatewayInstance, departure: Departure) -> RecordCopy | None:
        """Return the record if the address's holder lacks it. No other gateway can reach the client."""
        if holder in departure.record.replicas or holder not in departure.unaware:
            return None
        if (record := self._own_copy(departure.record.client)) is None:
            return None
        if holder not in record.replicas:
            # A lost instance may have sent in its lanes, and the client would drop lower numbers.
            ceilings = {key.outbound_spi: key.ceiling + ROUND_PACKETS for key in record.keys}
            replicas = (holder, *(each for each in record.replicas if is_running(self._peers, each)))
            record = self._store_with(record.with_ceilings(ceilings), replicas)
        departure.resent_to = holder
        return RecordCopy(record=record)

    def _own_copy(self, client: ClientId) -> ClientRecord | None:
        copy = self._store.peek(client)
        return self._store.get(client) if copy is not None and copy.epoch.boot == self._me.boot else None

    def _store_with(self, record: ClientRecord, replicas: Iterable[GatewayInstance]) -> ClientRecord:
        record = replace(record, replicas=tuple(replicas), sequence=record.sequence + 1)
        self._store.put(RecordCopy(record=record))
        return record

    def _end(self, client: ClientId) -> None:
        departure = self._departures.remove(client)
        self._lanes.stop_holding_back(client, departure.successor)
