"""Keeps a key's lanes spread over its owner and replicas, so that the key can outlive many moves (rule R11).

Grants flow only from an owner to new replicas, and shrink with every move. A rekey renews them, but some
clients refuse it. So an owner evens out its lanes with each replica, which limits what one crash can lose.
A gateway hands on all its lanes when the record has left it, or when it leaves the mesh. A former owner
holds a few back for as long as it may have to take the client back (departures.py).

Nothing is shared for a key that is still with its creator, unless the client is known to refuse rekeys.

Uniqueness rests on `LaneBook`, and on `_is_new` here. The rest is policy: see formal/shared_lanes.pml.
Lanes are sent once. If the message is lost, so are they.
"""

from collections import deque
from collections.abc import Iterable
from itertools import chain, islice

import msgspec

from gossipsa.core.failover.keys.paced_rekeys import PacedRekeys
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.model.members import is_current
from gossipsa.core.model.record import KeyNumbers
from gossipsa.core.model.replication_messages import CLIENTS_A_MESSAGE_MAX, LaneShare, ShareLanes, in_parts
from gossipsa.core.replication.lane_ledger import KeyId
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.replicator import CREATOR_CEILING
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.lanes import LaneBook

_RETRY_NS = 1_000_000_000
_RETRY_MAX_NS = 60_000_000_000
_LEFTOVER_NS = 3_000_000_000
"""How long lanes stay after their record has left. A former owner usually becomes a replica by then."""
_HELD_BACK_MAX = 4
_KEPT_WHEN_DRAINED = 2
"""One for this gateway, and one for an owner that reboots: either may be the next to serve the client."""
_HANDED_ON_AT_ONCE = 1_024
_HANDED_ON_AT_EXIT = 20_000
"""Clients whose lanes a leaving gateway hands on, in one run. More would delay its leaving."""
_SENDERS_MAX = 100_000
"""Further instances are ignored, because forgetting one would let its duplicates in."""


class _Questions(msgspec.Struct):
    """The clients about which one replica has been asked and has not answered."""

    due_ns: int
    wait_ns: int = _RETRY_NS
    clients: dict[ClientId, None] = {}


class LaneSharing(FailoverComponent):
    """Sends and receives `ShareLanes`."""

    def __init__(self, shared: FailoverDependencies, *, rekeys: PacedRekeys) -> None:
        super().__init__(shared)
        self._ledger = shared.ledger
        self._rekeys = rekeys
        self._is_active = self._ledger.keeps_spares = shared.settings.shares_lanes
        self._number = 0
        self._last_numbers: dict[GatewayInstance, int] = {}
        self._questions: dict[GatewayInstance, _Questions] = {}
        self._leftovers: deque[tuple[int, KeyId, tuple[GatewayName, ...]]] = deque()
        """When to hand on the lanes of a key whose record has left, and the candidates to receive them."""
        self._unsent: dict[GatewayInstance, list[LaneShare]] = {}
        self._held_back: dict[ClientId, dict[KeyId, tuple[GatewayName, ...]]] = {}
        """For each client that may return, the keys of which only some lanes were handed on, with heirs."""

    def hold_back(self, client: ClientId) -> None:
        self._held_back.setdefault(client, {})

    def stop_holding_back(self, client: ClientId, owner: GatewayInstance | None) -> None:
        """Hand on the remaining lanes, unless this gateway needs them as the client's owner or standby."""
        keys = self._held_back.pop(client)
        is_standby = client in self._store and not self._peers.is_draining(self._me.gateway)
        if client not in self._replicator and not is_standby:
            for key, heirs in keys.items():
                # A drained gateway may be the only standby. Without a lane, its takeover would depend on a
                # rekey. It may also be switched off with its lanes, so it keeps none if they are scarce.
                is_kept = client in self._store and self._count(key) >= _HELD_BACK_MAX
                keep = _KEPT_WHEN_DRAINED if is_kept else 0
                self._hand_on(key, heirs if owner is None else (owner.gateway, *heirs), keep=keep)

    def share_with(self, replica: GatewayInstance, client: ClientId) -> None:
        """Give half of a released client's lanes to a replica that has none."""
        for key in self._keys_of(client) if self._is_active and self._may_get(replica.gateway) else ():
            self._give(replica, key, (self._count(key) + 1) // 2)

    def copied(self, client: ClientId, replica: GatewayInstance, *, now_ns: int) -> None:
        """Begin to even out lanes with a replica that has acknowledged an owned client's record."""
        if self._is_active and (owned := self._replicator.get(client)) is not None:
            self._ask(owned, replica, now_ns)

    def hear(self, sender: GatewayInstance, message: ShareLanes, *, now_ns: int) -> None:
        """Accept lanes. As a replica, answer the owner. As the owner, note what the replica holds."""
        if not self._is_active or not self._is_new(sender, message):
            return
        answered: dict[ClientId, OwnedRecord] = {}
        for share in message.shares:
            key = (share.client, share.outbound_spi, share.creator)
            if key not in self._keys_of(share.client):
                continue
            self._ledger.receive(key, share.given, floor=share.floor)
            owned = self._replicator.get(share.client)
            if owned is not None:
                book = LaneBook(spare=share.kept, floor=share.floor)
                self._replicator.note_lanes(owned, sender, share.outbound_spi, book)
                answered[share.client] = owned
            elif share.wants_answer:
                self._give(sender, key, (self._count(key) - share.kept.bit_count()) // 2)
        for owned in answered.values():
            self._answered(owned, sender, now_ns)

    def leave(self) -> None:
        """Hand on all lanes, because this instance is about to end. Its SAs keep their current ranges."""
        if not self._is_active:
            return
        self._is_active = False
        for _, key, heirs in islice(self._leftovers, _HANDED_ON_AT_EXIT):
            self._hand_on(key, heirs)
        for client in islice(chain(self._replicator.clients(), self._store.clients()), _HANDED_ON_AT_EXIT):
            owned = self._replicator.get(client)
            record = owned.record if owned is not None else self._store.peek(client)
            assert record is not None
            for key in self._keys_of(client):
                self._hand_on(key, (record.owner, *(each.gateway for each in record.replicas)))
        self._questions.clear()

    def ask_again(self, *, now_ns: int) -> None:
        """Repeat some of each replica's unanswered questions, with pauses that double."""
        for replica, questions in tuple(self._questions.items()):
            if not questions.clients or not is_current(self._peers, replica):
                del self._questions[replica]
            elif now_ns >= questions.due_ns and not self._peers.is_draining(replica.gateway):
                questions.wait_ns = min(2 * questions.wait_ns, _RETRY_MAX_NS)
                questions.due_ns = now_ns + questions.wait_ns
                questions.clients = dict.fromkeys(filter(self._replicator.__contains__, questions.clients))
                for client in tuple(islice(questions.clients, CLIENTS_A_MESSAGE_MAX)):
                    del questions.clients[client]
                    owned = self._replicator.get(client)
                    assert owned is not None
                    self._ask(owned, replica, now_ns, is_repeated=True)

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run, hand on the lanes of records that have left, and send all shares."""
        left = self._ledger.take_leftovers()
        if left or self._leftovers:
            # A drained gateway may be shut down at any moment.
            is_draining = self._peers.is_draining(self._me.gateway)
            for key, heirs in left:
                if is_draining:
                    self._hand_on(key, heirs)
                elif self._ledger.book(key).is_shared:
                    self._leftovers.append((now_ns + _LEFTOVER_NS, key, heirs))
            for _ in range(min(len(self._leftovers), _HANDED_ON_AT_ONCE)):
                if not is_draining and now_ns < self._leftovers[0][0]:
                    break
                _, key, heirs = self._leftovers.popleft()
                if not self._keys_of(key[0]):
                    self._hand_on(key, heirs)
        self._send()

    def _is_new(self, sender: GatewayInstance, message: ShareLanes) -> bool:
        """True at most once for each message, and only at the instance that it names."""
        if message.to != self._me.boot or message.number <= self._last_numbers.get(sender, 0):
            return False
        if sender not in self._last_numbers and len(self._last_numbers) >= _SENDERS_MAX:
            return False
        self._last_numbers[sender] = message.number
        return True

    def _answered(self, owned: OwnedRecord, sender: GatewayInstance, now_ns: int) -> None:
        client = owned.record.client
        if (questions := self._questions.get(sender)) is not None:
            questions.clients.pop(client, None)
            questions.due_ns, questions.wait_ns = now_ns + _RETRY_NS, _RETRY_NS
        for replica in owned.acknowledged_by():
            self._ask(owned, replica, now_ns)
        if owned.lacks_numbers(sender) and not self._is_asked(client, sender):
            context = self._contexts.ours(client)
            if context is not None and not context.is_contested:
                self._rekeys.schedule(client, now_ns=now_ns)

    def _ask(
        self, owned: OwnedRecord, replica: GatewayInstance, now_ns: int, *, is_repeated: bool = False
    ) -> None:
        """Ask a replica what it holds, or send or request half the difference from our own lanes."""
        client, copy = owned.record.client, owned.copies.get(replica)
        keys = [each for each in owned.record.keys if self._may_last(owned, each)]
        if not keys or copy is None or self._is_asked(client, replica) or not self._may_get(replica.gateway):
            return
        if self._peers.is_draining(replica.gateway):
            # It may be shut down with the lanes. `ask_again` asks it once the drain has ended.
            self._await_answer(client, replica, now_ns)
            return
        for each in keys:
            key = (client, each.outbound_spi, each.creator)
            ours, reported = self._count(key), copy.reported.get(each.outbound_spi)
            if is_repeated:
                count = 0
            elif reported is None:
                # A move may begin before the answer.
                count = max(1, ours // 4) if copy.lacks_numbers(each) else 0
            elif abs(surplus := ours - reported.lanes.bit_count()) > 1:
                count = surplus // 2
            elif ours and not reported.lanes:
                # The last lane goes to the replica, because the owner still has its current range.
                count = 1
            else:
                continue
            self._give(replica, key, count, wants_answer=True)
            self._await_answer(client, replica, now_ns)

    def _await_answer(self, client: ClientId, replica: GatewayInstance, now_ns: int) -> None:
        self._questions.setdefault(replica, _Questions(now_ns + _RETRY_NS)).clients[client] = None

    def _may_last(self, owned: OwnedRecord, key: KeyNumbers) -> bool:
        """True if a key has outlived a move or a restart, or is expected to."""
        return (
            key.creator != self._me
            or key.ceiling > CREATOR_CEILING
            or refuses_child_rekeys(owned.record.state.ike_sa)
            or self._ledger.book((owned.record.client, key.outbound_spi, key.creator)).is_shared
        )

    def _is_asked(self, client: ClientId, replica: GatewayInstance) -> bool:
        return replica in self._questions and client in self._questions[replica].clients

    def _may_get(self, name: GatewayName) -> bool:
        return name != self._me.gateway and self._peers.is_live(name)

    def _hand_on(self, key: KeyId, heirs: Iterable[GatewayName], *, keep: int = 0) -> None:
        # A gateway may get the client before the end of its drain is known here.
        names = sorted(filter(self._may_get, heirs), key=self._peers.is_draining)
        heir = self._peers.instance(names[0]) if names else None
        count = self._count(key) - keep
        if (held_back := self._held_back.get(key[0])) is not None:
            count = 0 if key in held_back else count - min(_HELD_BACK_MAX, count // 2)
            held_back[key] = tuple(names)
        if heir is not None and count:
            self._give(heir, key, count)

    def _give(self, to: GatewayInstance, key: KeyId, count: int, *, wants_answer: bool = False) -> None:
        """Give up at most `count` lanes, and queue a share with them and a report of the rest."""
        given, book = self._ledger.share(key, count), self._ledger.book(key)
        client, outbound_spi, creator = key
        share = LaneShare(
            client=client,
            outbound_spi=outbound_spi,
            creator=creator,
            given=given,
            kept=book.lanes,
            floor=book.floor_for_others,
            wants_answer=wants_answer,
        )
        self._unsent.setdefault(to, []).append(share)

    def _send(self) -> None:
        """Send the shares ahead of this run's other messages, since a release starts a takeover at once."""
        messages: list[tuple[GatewayName, ShareLanes]] = []
        for to, shares in self._unsent.items():
            for part in in_parts(shares):
                self._number += 1
                messages.append((to.gateway, ShareLanes(to=to.boot, number=self._number, shares=part)))
        self._outbox.messages[:0] = messages
        self._unsent.clear()

    def _count(self, key: KeyId) -> int:
        return self._ledger.book(key).lanes.bit_count()

    def _keys_of(self, client: ClientId) -> list[KeyId]:
        owned = self._replicator.get(client)
        record = owned.record if owned is not None else self._store.peek(client)
        return [] if record is None else [(client, key.outbound_spi, key.creator) for key in record.keys]
