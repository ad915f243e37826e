"""The takeovers under way: what is done when a client enters a state of `states.py`.

The client is the witness that decides: until it answers under its own keys, nothing of ours serves it, and
the record stays a copy of the dead owner's.
"""

from __future__ import annotations

from collections.abc import Iterator

from gossipsa.core.effects import RemoveClient, RestoreClient, SendIke
from gossipsa.doors.open_doors import OpenDoors
from gossipsa.identifiers import ClientId, Endpoint, GatewayName, Holder
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.replication.client_index import ClientIndex
from gossipsa.replication.messages import ReturnRecords
from gossipsa.replication.record import ClientRecord
from gossipsa.takeover.deadlines import Due
from gossipsa.takeover.installing import ProvisionalInstall, Succession
from gossipsa.takeover.messages import CeilingClaim, ClientClaim, OfferOutcome
from gossipsa.takeover.news import GatheredMessages
from gossipsa.takeover.numbers import TakerNumbers
from gossipsa.takeover.part import Part, Shared
from gossipsa.takeover.states import (
    CLAIMED,
    COMMITTED,
    INSTALLED,
    TRANSITIONS,
    Attempt,
    Event,
    InstallQueue,
    State,
)
from gossipsa.takeover.turns import Turns
from gossipsa.takeover.unheard_calls import CalledOwners

_BEGUN_AT_ONCE = 16
"""Clients that get a slot, or whose turn came: some 5 ms of work, and then others have theirs."""
_CLAIMED_A_SLOT = 2
"""Clients that are claimed ahead, for each one that may be moved at a time: so many never run out while the
next claims are answered. With all claimed at once, the first would wait for the claims to the last."""

_CLAIM_ANSWER_MAX_NS = 500_000_000
"""Whoever takes longer is not reached by us, or is found dead soon."""
_CLAIM_WORK_MAX_NS = 20_000_000
"""The same a client, if many are claimed: the holder takes over as many itself."""
_REFUSED_NS = 500_000_000
"""Until a client of a service address that the kernel refused is first tried again."""
_ANSWERED_WITHIN_NS = 500_000_000
"""A client that took longer did not hear us at first, which says nothing of others."""


class Takeovers(Part):
    """One attempt a client. Whoever learns of something that matters to it fires an event."""

    def __init__(
        self,
        shared: Shared,
        *,
        turns: Turns,
        succession: Succession,
        messages: GatheredMessages,
        called_owners: CalledOwners,
        open_doors: OpenDoors,
    ) -> None:
        super().__init__(shared)
        self._turns = turns
        self._succession = succession
        self._messages = messages
        self._called_owners = called_owners
        self._open_doors = open_doors
        self._numbers = TakerNumbers(shared)
        self._provisional = ProvisionalInstall(shared, numbers=self._numbers)
        self._has_ike_daemon = True
        self._attempts: dict[ClientId, Attempt] = {}
        self._by_spis: ClientIndex[IkeSpis] = ClientIndex()
        self._deadlines.on(Due.TAKEOVER, self._go_on)
        self._quiet_ns: dict[ClientId, int] = {}
        """Clients of which nothing is installed before they answer, and since when."""
        self._served_here: list[ClientRecord] = []
        self._unclaimed = InstallQueue()
        """Clients whose turn has come, and that wait for others to be installed first."""
        self._claimed = 0
        """How many clients are claimed, and not being moved yet."""
        self._queue = InstallQueue()
        self._slots = 0
        """How many clients are being moved."""
        self._answer_ns = 0
        """How long the last client took to answer: with many at once, they or we are slow."""
        self._claim_answer_ns: dict[GatewayName, int] = {}
        """The same of claims, by holder: who has much to do is slow, and not gone."""

    def __contains__(self, client: object) -> bool:
        return client in self._attempts

    def __iter__(self) -> Iterator[Attempt]:
        return iter(self._attempts.values())

    def get(self, client: ClientId) -> Attempt | None:
        return self._attempts.get(client)

    def with_ike_sa(self, spis: IkeSpis) -> list[Attempt]:
        """Those whose client has this IKE_SA, if what it says matters."""
        return [self._attempts[client] for client in self._by_spis.of(spis)]

    @property
    def numbers(self) -> TakerNumbers:
        """Whoever hears of claims of others tells it."""
        return self._numbers

    @property
    def is_moving(self) -> bool:
        """True while clients are being moved, or are next."""
        return self._slots > 0 or bool(self._queue) or bool(self._unclaimed)

    # Beginnings

    def add(self, record: ClientRecord) -> Attempt:
        """A client that waits, and for nothing yet."""
        attempt = self._attempts[record.client] = Attempt.of(record)
        return attempt

    def begin(self, record: ClientRecord, *, now_ns: int) -> Attempt:
        """Begins with a client, which nearer replicas may take."""
        attempt = self.add(record)
        turn_ns = self._turn_ns(record)
        if turn_ns:
            self._deadlines.set(Due.TAKEOVER, record.client, now_ns + turn_ns)
        else:
            self._take_turn(attempt, now_ns)
        return attempt

    def begin_in_turn(self, record: ClientRecord, *, now_ns: int) -> None:
        """Begins with a client that nobody is to take before us."""
        self._take_turn(self.add(record), now_ns)

    def begin_with_consent(self, record: ClientRecord, *, now_ns: int) -> bool:
        """Begins with a client whose living owner wants it moved.

        Returns:
            False if we have no numbers for it, or have it under another id: an IKE_SA can be here only once.
        """
        attempt = Attempt.of(record)
        attempt.consented = True
        if self._is_unfit(record.client) or not self._numbers.choose(attempt, record):
            return False
        if self._is_served_here(record):
            return False
        self._attempts[record.client] = attempt
        self.fire(attempt, Event.OWNER_CONSENTED, now_ns=now_ns)
        return True

    # The table at work

    def fire(self, attempt: Attempt, event: Event, *, now_ns: int) -> None:
        """Something happened to a takeover. What the table does not know in its state changes nothing."""
        before = attempt.state
        after = TRANSITIONS[before].get(event)
        if after is None:
            return
        had_slot = attempt.has_slot
        attempt.state = after
        self._slots += attempt.has_slot - had_slot
        self._claimed += (after in CLAIMED) - (before in CLAIMED)
        self._deadlines.cancel(Due.TAKEOVER, attempt.client)
        self._unclaimed.discard(attempt.client)
        self._queue.discard(attempt.client)
        match after:
            case State.WAITING:
                self._wait(attempt, event, now_ns)
            case State.CLAIMING:
                self._claim(attempt, now_ns)
            case State.QUEUED:
                self._queue.add(attempt.client, activity=self._store.activity(attempt.client))
            case State.INSTALLING:
                self._install(attempt, now_ns)
            case State.REDIRECTING:
                self._redirect(attempt, now_ns)
            case State.ACTIVATING:
                self._commit(attempt, now_ns)
            case State.YIELDED:
                assert attempt.rival is not None
                self._turns.claimed(attempt.owner, by=attempt.rival, now_ns=now_ns)
                self._deadlines.set(Due.TAKEOVER, attempt.client, now_ns + self._settings.hold_retry_ns)
            case State.REMOVING:
                self._remove(attempt, before, event, now_ns)
            case State.HELD:
                self._hold(attempt, event, now_ns)
            case State.OURS:
                self._serve(attempt, event)
            case State.OVER:
                if event is Event.OWNER_ALIVE:
                    self.leave_to(attempt, attempt.owner)
                    if attempt.told and (record := self._store.get(attempt.client)) is not None:
                        # It may have asked for its clients while we called this one, and was not returned it.
                        self.remind_restarted_owner(record)
                self._forget(attempt)

    def fill_slots(self, *, now_ns: int) -> None:
        """Begins to install clients of the queue, as many as may be moved at once, some at a time."""
        for _ in range(_BEGUN_AT_ONCE):
            if not self._has_next:
                break
            client = self._queue.first()
            assert client is not None
            self.fire(self._attempts[client], Event.SLOT_FREE, now_ns=now_ns)

    def released(self, attempt: Attempt, *, now_ns: int) -> None:
        """Its owner lives, and has nothing of the client: nobody else serves it from now on."""
        is_new, attempt.released = not attempt.released, True
        if is_new and attempt.state is State.REDIRECTING and attempt.redirect is not None:
            called, newest = attempt.record, self._store.get(attempt.client)
            if called and newest and newest.state.ike_sa.remote != called.state.ike_sa.remote:
                # It has roamed while we called it, and told its owner.
                attempt.redirect.remote = attempt.remote or newest.state.ike_sa.remote
            attempt.redirect.begin_again()
            self._send_redirect(attempt, now_ns)
        elif is_new and attempt.state is State.HELD:
            self._retry(attempt, now_ns)

    def call_now(self, spis: IkeSpis, *, now_ns: int) -> None:
        """What is sent to a client reaches it, and its answer us, since a moment."""
        for attempt in self.with_ike_sa(spis):
            if attempt.state in (State.REDIRECTING, State.HELD):
                self._go_on(attempt.client, now_ns)
            elif attempt.state is State.INSTALLING:
                self._try_way(attempt)

    def _try_way(self, attempt: Attempt) -> None:
        """While a client of a service address is installed: it can be called as soon as any other."""
        if attempt.redirect is not None:
            for effect in attempt.redirect.as_effects(attempt.redirect.way_tests() or ()):
                self._outbox.do(effect)

    def door_opened(self, client: ClientId, door: Endpoint, *, now_ns: int) -> None:
        """A client that has yet to answer hears at once what it could not hear before."""
        attempt = self._attempts.get(client)
        if attempt is None:
            return
        if attempt.state is State.REDIRECTING and attempt.redirect is not None:
            for data in attempt.redirect.for_further_address():
                self._outbox.do(SendIke(source=attempt.redirect.local, destination=door, data=data))
        elif attempt.state is State.HELD:
            self._retry(attempt, now_ns)

    @property
    def _has_next(self) -> bool:
        """True if there is a slot, and somebody for it."""
        return bool(self._queue) and self._slots < self._settings.installs_at_once_max

    @property
    def room(self) -> int:
        """How many more clients may be claimed now."""
        return max(0, _CLAIMED_A_SLOT * self._settings.installs_at_once_max - self._claimed)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        is_due = self._has_next or (bool(self._unclaimed) and self.room > 0)
        return now_ns if is_due else None

    def tick(self, *, now_ns: int) -> None:
        """Claims clients that have waited for room, some at a time."""
        for _ in range(_BEGUN_AT_ONCE):
            next_client = self._unclaimed.first() if self.room else None
            if next_client is None:
                break
            self.fire(self._attempts[next_client], Event.TURN_CAME, now_ns=now_ns)

    def _turn_ns(self, record: ClientRecord) -> int:
        """How long a client is left to nearer replicas."""
        return self._turns.wait_ns(record.replicas, record.state.ike_sa.local.address)

    def _left_until_ns(self, attempt: Attempt) -> int:
        """How long a client that no other replica has tried yet is left to a nearer one that is busy."""
        kept = self._store.peek(attempt.client)
        if kept is None or attempt.promised != kept.epoch:
            return 0
        return self._turns.nearer_at_work_until_ns(attempt.owner, kept.replicas)

    def _take_turn(self, attempt: Attempt, now_ns: int) -> None:
        """Claims a client whose turn has come, now or when there is room."""
        if self.room:
            self.fire(attempt, Event.TURN_CAME, now_ns=now_ns)
        else:
            self._unclaimed.add(attempt.client, activity=self._store.activity(attempt.client))

    def _go_on(self, client: ClientId, now_ns: int) -> None:
        """It has waited long enough in its step."""
        attempt = self._attempts[client]
        match attempt.state:
            case State.WAITING:
                left_until_ns = self._left_until_ns(attempt)
                if now_ns < left_until_ns:
                    self._deadlines.set(Due.TAKEOVER, attempt.client, left_until_ns)
                else:
                    self._take_turn(attempt, now_ns)
            case State.CLAIMING:
                # Holders that do not answer are dropped, not awaited (rule R3).
                for name in attempt.asked:
                    self.claim_answered(attempt, name, now_ns=now_ns)
                self._outbox.report("claim-unanswered", client=attempt.client, count=len(attempt.asked))
                self.fire(attempt, Event.CLAIM_WON, now_ns=now_ns)
            case State.REDIRECTING:
                self._send_redirect(attempt, now_ns)
            case State.YIELDED:
                self._retry(attempt, now_ns)
            case State.HELD:
                if attempt.held_until_ns is not None and now_ns >= attempt.held_until_ns:
                    self._give_up(attempt)
                else:
                    self._retry(attempt, now_ns)
            case _:
                raise AssertionError(f"no deadline belongs to {attempt.state}")

    # The way to a client that is ours

    def _wait(self, attempt: Attempt, event: Event, now_ns: int) -> None:
        attempt.rival = None
        record = self._store.get(attempt.client)
        if record is None:
            self._forget(attempt)
        elif self._leave_to_owner(attempt, now_ns):
            pass
        elif event is Event.CLAIM_DEFERRED:
            self._deadlines.set(Due.TAKEOVER, attempt.client, now_ns + self._settings.claim_retry_ns)
        else:
            self._deadlines.set(Due.TAKEOVER, attempt.client, now_ns + self._turn_ns(record))

    def _claim(self, attempt: Attempt, now_ns: int) -> None:
        record = self._store.get(attempt.client)
        assert record is not None
        if self._is_unfit(attempt.client):
            self.fire(attempt, Event.UNFIT, now_ns=now_ns)
            return
        address = record.state.ike_sa.local.address
        attempt.with_address = address if self._told_addresses.is_address_here(address) else None
        self._numbers.choose(attempt, record)
        attempt.asked = self._whom_to_ask(attempt, record)
        if not attempt.asked:
            self.fire(attempt, Event.CLAIM_WON, now_ns=now_ns)
            return
        claim = ClientClaim(
            client=attempt.client,
            epoch=attempt.epoch,
            ceilings=tuple(
                CeilingClaim(outbound_spi=spi, ceiling=numbers.last)
                for spi, numbers in attempt.ranges.items()
            ),
        )
        longest_ns = 0
        for name in attempt.asked:
            self._messages.claim(name, claim, owner=attempt.owner)
            longest_ns = max(longest_ns, self._peers.round_trip_ns(name), self._claim_answer_ns.get(name, 0))
        attempt.claimed_ns = now_ns
        self._deadlines.set(
            Due.TAKEOVER, attempt.client, now_ns + 2 * longest_ns + self._settings.claim_wait_ns
        )

    def claim_answered(self, attempt: Attempt, name: GatewayName, *, now_ns: int) -> None:
        """A holder took so long to answer, or has not answered yet."""
        longest_ns = max(_CLAIM_ANSWER_MAX_NS, self._claimed * _CLAIM_WORK_MAX_NS)
        self._claim_answer_ns[name] = min(now_ns - attempt.claimed_ns, longest_ns)

    def _whom_to_ask(self, attempt: Attempt, record: ClientRecord) -> dict[GatewayName, None]:
        """The other holders that are live; all gateways that are, once the record may have been overtaken."""
        if attempt.may_be_overtaken:
            names = self._peers.live()
        else:
            names = tuple(holder.gateway for holder in record.replicas if self._peers.is_live(holder.gateway))
        return {name: None for name in names if name != self._me.gateway}

    def _install(self, attempt: Attempt, now_ns: int) -> None:
        record = self._store.get(attempt.client)
        assert record is not None
        if any(other != record.client for other in self._replicator.index.of_peer(record.state)):
            self.call_quietly(attempt, now_ns=now_ns)
        if attempt.is_quiet and self._is_served_here(record):
            # An IKE_SA can be here only once: see connections.py.
            self._served_here.append(record)
            self.failed(attempt, "its IKE_SA is here under another id", now_ns=now_ns)
            return
        if self._is_called_already(attempt, record):
            self.failed(attempt, "its IKE_SA is being taken over under another id", now_ns=now_ns)
            return
        if attempt.is_quiet and not self._has_ike_daemon:
            # Nothing is installed before it answers, and nothing could be afterwards.
            self.failed(attempt, "the IKE daemon is down", now_ns=now_ns)
            return
        known = record.state.ike_sa.remote
        remote = attempt.remote or self._open_doors.seen_at(attempt.client, known, now_ns=now_ns)
        if self._provisional.install(attempt, record, remote=remote):
            self._listen(attempt, record.state.ike_sa.spis)
            if attempt.is_quiet:
                self.fire(attempt, Event.INSTALLED, now_ns=now_ns)
            else:
                self._try_way(attempt)
        else:
            self.failed(attempt, "its record is of no use here", now_ns=now_ns)

    def call_quietly(self, attempt: Attempt, *, now_ns: int) -> None:
        """Lets go of what was installed for a client that has yet to answer, and installs nothing before."""
        if attempt.state in COMMITTED:
            return
        if attempt.installed is not None and attempt.state in (State.INSTALLING, State.REDIRECTING):
            self._outbox.do(RemoveClient(client=attempt.client, epoch=attempt.epoch, state=attempt.installed))
            attempt.installed = None
        attempt.is_quiet = True
        self._quiet_ns.setdefault(attempt.client, now_ns)

    def called_quietly(self) -> list[tuple[ClientId, int]]:
        """Clients that are, or were and are held, and since when."""
        return list(self._quiet_ns.items())

    def take_served_here(self) -> list[ClientRecord]:
        """Records that were to be installed since the last call, and have IKE_SAs of owned clients."""
        records, self._served_here = self._served_here, []
        return records

    def _redirect(self, attempt: Attempt, now_ns: int) -> None:
        attempt.told = True
        attempt.called_ns = now_ns
        if not attempt.consented:
            self._called_owners.add(Holder(attempt.owner, attempt.base.boot))
        self._outbox.report("redirect-sent", client=attempt.client, gateway=attempt.owner)
        self._send_redirect(attempt, now_ns)

    def _send_redirect(self, attempt: Attempt, now_ns: int) -> None:
        redirect = attempt.redirect
        assert redirect is not None
        # The gateway that has got its address in our place waits for us.
        is_astray = attempt.with_address and not self._told_addresses.is_address_here(attempt.with_address)
        sending = None if is_astray else redirect.next_sending()
        # A client that has a living owner is not kept in doubt for long.
        is_enough = attempt.consented and attempt.sendings > self._settings.redirect_sendings_a_message_id
        if sending is None or is_enough:
            self.fire(attempt, Event.UNANSWERED, now_ns=now_ns)
            return
        requests, wait_ns = sending
        had_slot = attempt.has_slot
        attempt.sendings += 1
        self._slots += attempt.has_slot - had_slot
        remotes = [redirect.remote]
        if doors := self._open_doors.of(attempt.client, now_ns=now_ns):
            assert attempt.record is not None
            remotes += [attempt.record.state.ike_sa.remote, *doors]
        for remote in dict.fromkeys(remotes):
            for data in requests:
                self._outbox.do(SendIke(source=redirect.local, destination=remote, data=data))
        # To say it twice to those that are slow makes them slower.
        self._deadlines.set(Due.TAKEOVER, attempt.client, now_ns + max(wait_ns, 2 * self._answer_ns))

    def _commit(self, attempt: Attempt, now_ns: int) -> None:
        """The client answered: it is ours from here on, whatever comes."""
        if now_ns - attempt.called_ns <= _ANSWERED_WITHIN_NS:
            self._answer_ns = now_ns - attempt.called_ns
        newest = self._store.take(attempt.client)
        assert newest is not None
        self._provisional.catch_up(attempt, newest)
        self._succession.succeed(attempt, newest, now_ns=now_ns)

    def _serve(self, attempt: Attempt, event: Event) -> None:
        self._forget(attempt)
        if event is Event.FAILED:
            self._outbox.report("activation-failed", client=attempt.client)
        else:
            self._outbox.report("client-activated", client=attempt.client, gateway=attempt.owner)
        if attempt.lost_by_ike_daemon:
            owned = self._replicator.get(attempt.client)
            assert owned is not None
            record = owned.record
            self._outbox.do(RestoreClient(client=record.client, epoch=record.epoch, state=record.state))
        if attempt.consented:
            # Refused by the IKE daemon or not: traffic passes.
            self._messages.answer_offer(attempt.owner, attempt.client, attempt.base, OfferOutcome.SERVING)

    # The ways that lead elsewhere

    def _remove(self, attempt: Attempt, before: State, event: Event, now_ns: int) -> None:
        if event in (Event.UNANSWERED, Event.FAILED):
            self._outbox.report("client-silent", client=attempt.client, gateway=attempt.owner)
        if event is Event.REFUSED:
            self._outbox.report(
                "client-refused", client=attempt.client, gateway=attempt.owner, detail=_refusal_of(attempt)
            )
        if event is Event.OWNER_ALIVE:
            attempt.over = True
            # An earlier try may have told the client to come.
            self.leave_to(attempt, attempt.owner)
        if before is State.ACTIVATING:
            self._replicator.disown(attempt.client)
        if attempt.installed is None:
            self.fire(attempt, Event.REMOVED, now_ns=now_ns)
            return
        self._outbox.do(RemoveClient(client=attempt.client, epoch=attempt.epoch, state=attempt.installed))

    def failed(self, attempt: Attempt, reason: str, *, now_ns: int) -> None:
        """IKE daemon or kernel refuse what a takeover needs. The others try it once too, then it is held."""
        if attempt.state is State.INSTALLING:
            attempt.failure = reason
        self.fire(attempt, Event.FAILED, now_ns=now_ns)

    def rival_ended(self, attempt: Attempt, *, now_ns: int) -> None:
        """The gateway that was at it does not have the client."""
        if not attempt.failure:
            self.fire(attempt, Event.RIVAL_ENDED, now_ns=now_ns)

    def became_fit(self, client: ClientId, *, now_ns: int) -> None:
        """It can be taken over here since a moment."""
        attempt = self._attempts.get(client)
        if attempt is not None and attempt.state is State.HELD:
            self._retry(attempt, now_ns)

    def ike_daemon_is(self, *, there: bool, now_ns: int) -> None:
        """Without one nobody can be served. What failed for that is tried again when it is back."""
        is_back, self._has_ike_daemon = there and not self._has_ike_daemon, there
        if is_back:
            for attempt in [each for each in self if each.state is State.HELD and each.failure]:
                self._retry(attempt, now_ns)

    def _is_unfit(self, client: ClientId) -> bool:
        kept = self._store.peek(client)
        return kept is not None and bool(kept.obstacle)

    def _is_served_here(self, record: ClientRecord) -> bool:
        """True if an owned client has the same IKE_SA: the client has yet to say whose it is."""
        others = map(self._replicator.get, self._replicator.index.of_peer(record.state))
        return any(owned is not None and owned.record.state.shares_ike_sa(record.state) for owned in others)

    def _is_called_already(self, attempt: Attempt, record: ClientRecord) -> bool:
        """True if another takeover has the same IKE_SA: the client would obey both."""
        others = self.with_ike_sa(record.state.ike_sa.spis)
        return any(other is not attempt and other.state in INSTALLED for other in others)

    def _hold(self, attempt: Attempt, event: Event, now_ns: int) -> None:
        record = self._store.get(attempt.client)
        if attempt.consented and self._peers.is_live(attempt.owner):
            # Its owner serves it: there is nothing to hold.
            self._messages.answer_offer(
                attempt.owner,
                attempt.client,
                attempt.base,
                OfferOutcome.GAVE_UP,
                next_message_id=attempt.redirect.next_message_id if attempt.redirect is not None else 0,
            )
            self._forget(attempt)
            if record is not None:
                # If it began anew it does not know of its offer, and was not returned the client.
                self.remind_restarted_owner(record)
            return
        attempt.consented = False
        if attempt.over or record is None:
            self._forget(attempt)
            if record is not None and self._peers.is_alive(record.owner):
                # What was being taken out was not returned to it when it asked.
                self.remind_restarted_owner(record)
            return
        if attempt.held_until_ns is None:
            attempt.held_until_ns = now_ns + self._settings.hold_ns
        wait_ns = self._settings.hold_retry_ns
        if attempt.failure and attempt.with_address:
            # Nobody else can step in, and what the kernel refused it may take in a moment.
            held_ns = now_ns - (attempt.held_until_ns - self._settings.hold_ns)
            wait_ns = min(wait_ns, max(held_ns, _REFUSED_NS))
        self._deadlines.set(Due.TAKEOVER, attempt.client, min(now_ns + wait_ns, attempt.held_until_ns))
        self._listen(attempt, record.state.ike_sa.spis)
        if event is Event.UNFIT:
            # Nobody was asked for it, and all that there are were told of in one go (dead_gateways.py).
            return
        others = [holder.gateway for holder in record.replicas]
        for name in self._peers.live() if attempt.is_brought else others:
            if name != self._me.gateway and self._peers.is_live(name):
                self._messages.end_claim(name, attempt.client, attempt.epoch)
        if event in (Event.REMOVED, Event.FAILED) and not self._leave_to_owner(attempt, now_ns):
            self._outbox.report(
                "client-held",
                client=attempt.client,
                gateway=attempt.owner,
                detail=attempt.failure or _refusal_of(attempt),
            )

    def _retry(self, attempt: Attempt, now_ns: int) -> None:
        attempt.failure = ""
        if not self._leave_to_owner(attempt, now_ns):
            self.fire(attempt, Event.RETRY_DUE, now_ns=now_ns)

    def _give_up(self, attempt: Attempt) -> None:
        """It was held for long enough."""
        self._outbox.report("client-given-up", client=attempt.client, gateway=attempt.owner)
        record = self._store.get(attempt.client)
        if record is not None:
            self._store.drop(record.client, record.epoch)
        self._forget(attempt)

    def _leave_to_owner(self, attempt: Attempt, now_ns: int) -> bool:
        """True if the owner is alive after all, and has not given the client up."""
        record = self._store.get(attempt.client)
        if attempt.released or record is None or not self._peers.is_alive(attempt.owner):
            return False
        if self.remind_restarted_owner(record):
            self._deadlines.set(Due.TAKEOVER, attempt.client, now_ns + self._settings.hold_retry_ns)
        else:
            self.fire(attempt, Event.OWNER_ALIVE, now_ns=now_ns)
        return True

    def remind_restarted_owner(self, record: ClientRecord) -> bool:
        """An owner that is not the boot that owns the client may not know of it, and gets the record.

        Returns:
            False if it is that boot.
        """
        owner = self._peers.holder(record.owner)
        if owner is not None and owner.boot == record.epoch.boot:
            return False
        self._outbox.send(record.owner, ReturnRecords(records=(record,), last=True))
        return True

    def owner_alive(self, attempt: Attempt, *, now_ns: int) -> None:
        """The owner is alive after all. It learns of a client that may obey us: we may die meanwhile."""
        if attempt.state is State.REDIRECTING or (attempt.state is State.REMOVING and not attempt.over):
            self._tell_of_call(attempt, attempt.owner, OfferOutcome.CALLED)
        self.fire(attempt, Event.OWNER_ALIVE, now_ns=now_ns)

    def leave_to(self, attempt: Attempt, owner: GatewayName) -> None:
        """The client may have obeyed us, unheard: its owner finds out, and calls it back."""
        if attempt.told and not attempt.consented:
            self._tell_of_call(attempt, owner, OfferOutcome.GAVE_UP)

    def _tell_of_call(self, attempt: Attempt, owner: GatewayName, outcome: OfferOutcome) -> None:
        if attempt.redirect is not None:
            self._messages.answer_offer(
                owner,
                attempt.client,
                attempt.base,
                outcome,
                next_message_id=attempt.redirect.next_message_id,
            )

    def _forget(self, attempt: Attempt) -> None:
        self._attempts.pop(attempt.client, None)
        self._quiet_ns.pop(attempt.client, None)
        self._deadlines.cancel(Due.TAKEOVER, attempt.client)
        self._unclaimed.discard(attempt.client)
        self._queue.discard(attempt.client)
        self._listen(attempt)

    def _listen(self, attempt: Attempt, *spis: IkeSpis) -> None:
        """Lets what the client says on these IKE_SAs, and no others, find its way to the attempt."""
        self._by_spis.replace(attempt.client, attempt.spis, spis)
        attempt.spis = spis


def _refusal_of(attempt: Attempt) -> str:
    """Why the client does not come, if it said so."""
    return attempt.redirect.refusal or "" if attempt.redirect is not None else ""
