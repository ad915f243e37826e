"""Checks, on a replica, which clients this gateway could take over.

A copy protects a client only if the replica could serve it. Each record is checked on arrival, and again when
our capabilities change, that is, the IKE daemon's configuration or our addresses. The owner is sent the
reason why we could not take a client over, and is notified when that reason no longer applies.

Checks that need the IKE daemon go to the driver in batches. If the result is late, or the IKE daemon is down,
the copy is reported to the owner as unchecked. Such a copy does not count as protection, but a takeover is
still tried with it.
"""

from collections.abc import Iterable
from itertools import islice

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.redirect import local_endpoint, with_endpoints
from gossipsa.core.model.effects import CheckClients
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.inputs import ClientsChecked
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import EligibilityVerdict, TellVerdicts, in_parts
from gossipsa.core.replication.counter_delivery import CounterDelivery
from gossipsa.core.replication.demands import demands_of
from gossipsa.core.timers import earliest
from gossipsa.identifiers import ClientId, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.security_association import ClientState, IpsecMode

_CHECK_BATCH = 32
"""Copies checked per batch: about 5 ms of work."""
_CAPABILITIES_SETTLE_NS = 4_000_000_000
"""Delay before rechecking after our capabilities change. A starting IKE daemon loads its connections one by
one, and refusing clients meanwhile would make owners create and then drop thousands of copies elsewhere."""
_RETRY_NS = 30_000_000_000
"""Between further tries to check copies that the driver could not check."""
_VERDICTS_PER_MESSAGE = 64
"""Verdicts per message. Each may carry a long reason."""
_NEW_CAPABILITIES = ClientId(b"")
"""Queued in place of a client ID to tell an owner that our capabilities changed, so that it may retry clients
that have no copy here."""
_GRACE_NS = 200_000_000
"""A check normally takes some milliseconds. Only a copy that waits longer is reported to its owner."""
_OVERDUE_AT_ONCE = 1_024


class UncheckedCopies:
    """Tracks copies from their arrival until they are checked."""

    def __init__(self) -> None:
        self._arrived: dict[ClientId, None] = {}
        """Copies that arrived in the current run of the core."""
        self._waiting: dict[ClientId, int] = {}
        """The time at which each copy becomes overdue, the earliest first."""
        self._overdue: dict[ClientId, None] = {}

    def __contains__(self, client: object) -> bool:
        return client in self._overdue or client in self._waiting or client in self._arrived

    def is_overdue(self, client: ClientId) -> bool:
        """True if the owner is to be told that the copy is not checked."""
        return client in self._overdue

    def overdue(self) -> tuple[ClientId, ...]:
        return tuple(self._overdue)

    def add(self, clients: Iterable[ClientId]) -> None:
        """Mark copies as needing a check."""
        self._arrived.update(dict.fromkeys(clients))

    def remove(self, client: ClientId) -> bool:
        """Forget a copy that was checked or dropped. Returns True if it was overdue."""
        self._arrived.pop(client, None)
        self._waiting.pop(client, None)
        was_overdue = client in self._overdue
        self._overdue.pop(client, None)
        return was_overdue

    def take_due(self, *, now_ns: int) -> list[ClientId]:
        """Copies to report now: newly overdue ones, and overdue ones whose record changed."""
        due = [client for client in self._arrived if client in self._overdue]
        for client in self._arrived:
            if client not in self._overdue:
                self._waiting.setdefault(client, now_ns + _GRACE_NS)
        self._arrived = {}
        if (next_ns := self.next_deadline_ns()) is not None and next_ns <= now_ns:
            for client, due_ns in tuple(islice(self._waiting.items(), _OVERDUE_AT_ONCE)):
                if due_ns <= now_ns:
                    del self._waiting[client]
                    self._overdue[client] = None
                    due.append(client)
        return due

    def next_deadline_ns(self) -> int | None:
        return next(iter(self._waiting.values()), None)


class Eligibility(FailoverComponent):
    """Checks each copy on this gateway, and sends the verdicts to the owners."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ike_port = shared.settings.ike_port
        self._resend_interval_ns = shared.settings.replication.resend_interval_ns
        self._to_recheck: dict[ClientId, None] = {}
        self._arrived: dict[ClientId, None] = {}
        """New, changed or unchecked copies. They are checked first, even while capabilities settle."""
        self._unchecked = UncheckedCopies()
        self._retry_ns = 0
        self._being_checked: dict[ClientId, Epoch] | None = None
        """The clients of the check that the driver is running, if any."""
        self._capability_changes = 0
        """Counts the changes of our capabilities."""
        self._has_new_capabilities = False
        self._settled_ns: int | None = None
        """When changed capabilities count as settled. `_to_recheck` waits until then."""
        self._deliveries: dict[GatewayName, CounterDelivery] = {}
        """Verdicts awaiting acknowledgement, by owner."""
        self._messages = 0
        self._newly_eligible: dict[ClientId, None] = {}
        """Clients of dead owners that became eligible since the last call of `take_able`."""
        self._now_ns = 0

    def take_able(self) -> tuple[ClientId, ...]:
        """Clients of dead gateways that have become eligible for takeover since the last call."""
        able, self._newly_eligible = tuple(self._newly_eligible), {}
        return able

    def copies_stored(self, clients: Iterable[ClientId]) -> None:
        """Queue checks for new or updated copies."""
        arrived = dict.fromkeys(clients)
        self._arrived.update(arrived)
        self._unchecked.add(arrived)

    def is_checked(self, client: ClientId) -> bool:
        """False for a copy of which it is not known whether we could take its client over."""
        return client not in self._unchecked

    @property
    def is_rechecking(self) -> bool:
        """True while some verdicts may rest on capabilities that have changed."""
        return bool(self._to_recheck or self._being_checked) and not self._ike_daemon.is_stopped

    def ike_daemon_changed(self) -> None:
        """Check all copies again. Without an IKE daemon, they count as unchecked."""
        if self._ike_daemon.is_running:
            self.capabilities_changed()
        else:
            self.copies_stored(self._store.clients())

    def capabilities_changed(self) -> None:
        """Recheck all copies because the IKE daemon's configuration or our addresses changed."""
        self._capability_changes += 1
        self._has_new_capabilities = True
        self._to_recheck.update(dict.fromkeys(self._store.clients()))
        self._arrived.update(dict.fromkeys(self._unchecked.overdue()))

    def checked(self, event: ClientsChecked) -> None:
        """Handle the driver's results. Clients without a result stay unchecked, and are retried later."""
        asked, self._being_checked = self._being_checked or {}, None
        reasons = {} if self._ike_daemon.is_stopped else dict(event.reasons)
        for client in asked:
            if client in self._store:
                self._conclude(client, reasons.get(client))

    def failed(self, client: ClientId, reason: str) -> None:
        """Mark a client as ineligible after its takeover failed for a reason specific to that client."""
        # IN_USE is temporary, so it does not make the client ineligible.
        if client in self._store and IneligibleReason.of(reason) is not IneligibleReason.IN_USE:
            self._judge(client, reason)

    def hear_acknowledgement(self, sender: GatewayInstance, number: int, *, now_ns: int) -> None:
        """Handle an owner's acknowledgement of a `TellVerdicts` message."""
        delivery = self._deliveries.get(sender.gateway)
        if delivery is not None:
            delivery.acknowledged(number, now_ns=now_ns)

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run of the core, check the next batch of copies and send the due verdicts."""
        self._now_ns = now_ns
        if self._has_new_capabilities:
            self._has_new_capabilities, self._settled_ns = False, now_ns + _CAPABILITIES_SETTLE_NS
        if self._settled_ns is not None and now_ns >= self._settled_ns:
            self._settled_ns = None
            for delivery in self._deliveries.values():
                delivery.add(_NEW_CAPABILITIES)
        if now_ns >= self._retry_ns:
            self._retry_ns = now_ns + _RETRY_NS
            self._arrived.update(dict.fromkeys(self._unchecked.overdue()))
            # Without an IKE daemon nothing else removes the entries of copies that were dropped.
            for client in [client for client in self._arrived if client not in self._store]:
                del self._arrived[client]
                self._unchecked.remove(client)
        if self._can_check():
            self._look()
        for client in self._unchecked.take_due(now_ns=now_ns):
            if (copy := self._store.peek(client)) is None:
                self._unchecked.remove(client)
            else:
                self._delivery(copy.owner).add(client)
        for owner, delivery in self._deliveries.items():
            if self._peers.is_live(owner):
                self._tell(owner, delivery, now_ns)

    def next_deadline_ns(self) -> int | None:
        return earliest(
            self._settled_ns,
            self._unchecked.next_deadline_ns(),
            self._now_ns if self._can_check() else None,
            *[
                delivery.next_deadline_ns()
                for owner, delivery in self._deliveries.items()
                if self._peers.is_live(owner)
            ],
        )

    def _can_check(self) -> bool:
        has_work = self._arrived or (self._to_recheck and self._settled_ns is None)
        return bool(has_work) and self._being_checked is None and not self._ike_daemon.is_stopped

    def _look(self) -> None:
        """Check a batch of copies, and pass those that need the IKE daemon to the driver."""
        asked: dict[ClientId, ClientState] = {}
        epochs: dict[ClientId, Epoch] = {}
        for client in tuple(islice(self._arrived or self._to_recheck, _CHECK_BATCH)):
            self._arrived.pop(client, None)
            self._to_recheck.pop(client, None)
            copy = self._store.peek(client)
            if copy is None:
                self._unchecked.remove(client)
                continue
            record = self._store.get(client)
            assert record is not None
            state = self._as_ours(record)
            # The hash omits the gateway address, so that a client's move causes no recheck on its replicas.
            demands = hash((self._capability_changes, state if isinstance(state, str) else demands_of(state)))
            if copy.demands == demands:
                self._notifications.copy_checked(client)
                if self._unchecked.remove(client) or copy.obstacle:
                    # Resend the verdict: the owner may now be another gateway or another instance.
                    self._delivery(copy.owner).add(client)
                continue
            copy.demands = demands
            if isinstance(state, str):
                self._conclude(client, state)
            else:
                asked[client], epochs[client] = state, record.epoch
        if asked:
            self._being_checked = epochs
            self._outbox.do(CheckClients(clients=tuple(asked.items())))

    def _as_ours(self, record: ClientRecord) -> ClientState | str:
        """The client's state as it would be served here, or the reason why it could not be."""
        ike_sa = record.state.ike_sa
        own = self._advertised_addresses.could_serve(record)
        if own is None:
            return IneligibleReason.NO_ADDRESS.because(
                f"the standby has no IPv{ike_sa.remote.address.version} IKE address; add one to `[ike] "
                "addresses` there"
            )
        if self._advertised_addresses.is_missing(own):
            return IneligibleReason.NO_ADDRESS.because(
                f"the standby's IKE address {own} is not on its host; correct `[ike] addresses` there. "
                "Behind a NAT, the public address belongs in `[ike] public_addresses`"
            )
        if not self._advertised_addresses.is_unmoved(record, own) and any(
            child.mode is IpsecMode.TRANSPORT for child in record.state.children
        ):
            return IneligibleReason.TRANSPORT_MODE.because(
                "a transport mode SA is bound to its gateway's address; connect the client to a service "
                "address, or use tunnel mode"
            )
        if reason := self._advertised_addresses.nat_obstacle(record, own):
            return reason
        local = local_endpoint(ike_sa.remote, own, ike_port=self._ike_port)
        return with_endpoints(record.state, local=local, remote=ike_sa.remote)

    def _conclude(self, client: ClientId, reason: str | None) -> None:
        """Record a check's result: a reason for refusal, "" if eligible, or None if there is no result."""
        is_settling = self._settled_ns is not None
        # While capabilities settle, only success counts: the IKE daemon may still be loading connections.
        if reason is not None and not (reason and is_settling):
            self._judge(client, reason)
            return
        copy = self._store.peek(client)
        assert copy is not None
        copy.demands = 0
        self._unchecked.add((client,))
        if is_settling:
            self._to_recheck[client] = None

    def _judge(self, client: ClientId, reason: str) -> None:
        copy = self._store.peek(client)
        assert copy is not None
        if reason and IneligibleReason.of(reason) is IneligibleReason.OTHER:
            reason = IneligibleReason.OTHER.because(reason.removeprefix(f"{IneligibleReason.OTHER}: "))
        if copy.obstacle and not reason and not self._peers.is_live(copy.owner):
            self._newly_eligible[client] = None
        self._notifications.copy_checked(client)
        # A newer record may wait for its own check.
        was_overdue = client not in self._arrived and self._unchecked.remove(client)
        if copy.obstacle or reason or was_overdue:
            self._store.note_obstacle(client, reason)
            self._delivery(copy.owner).add(client)

    def _delivery(self, owner: GatewayName) -> CounterDelivery:
        delivery = self._deliveries.get(owner)
        if delivery is None:
            delivery = CounterDelivery(resend_interval_ns=self._resend_interval_ns)
            self._deliveries[owner] = delivery
        return delivery

    def _tell(self, owner: GatewayName, delivery: CounterDelivery, now_ns: int) -> None:
        due = delivery.take_due(now_ns=now_ns)
        told = [client for client in due if client == _NEW_CAPABILITIES or client in self._store]
        for part in in_parts(told, _VERDICTS_PER_MESSAGE):
            verdicts = []
            for client in part:
                copy = self._store.peek(client)
                if copy is not None and copy.owner == owner:
                    is_unchecked = self._unchecked.is_overdue(client)
                    verdicts.append(
                        EligibilityVerdict(
                            client=client, epoch=copy.epoch, reason=copy.obstacle, is_unchecked=is_unchecked
                        )
                    )
            self._messages += 1
            message = TellVerdicts(
                number=self._messages,
                verdicts=tuple(verdicts),
                has_new_capabilities=_NEW_CAPABILITIES in part,
            )
            self._outbox.send(owner, message)
            delivery.sent(self._messages, part, now_ns=now_ns)
