"""ESP sequence numbers after a takeover: choosing them, and extending them.

ipsec/lanes.py defines lanes, and docs/internals/failover.md explains why the numbers stay unique.

`TakeoverNumbers` chooses a standby's epoch and sequence numbers. They are unique to this instance even if
another gateway takes the same client over. The numbers lie above all that may have been sent, because the
client drops lower ones as replays. Another replica's claim counts only until that replica ends it, which
means that it sent nothing. So replicas that take turns at a sleeping client do not use up their lanes.

`RaisedCeilings` applies rule R3 at the owner: a number may be used only once every replica knows a ceiling
above it. The kernel's packet limit keeps an outbound SA within its ceiling. To continue, the owner first
raises the ceiling in the record, and updates the kernel when the replicas have acknowledged it.
"""

from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.failover.state.client_context import ClientContext, OthersClaims
from gossipsa.core.failover.state.client_contexts import Due
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.rekeying import Need, Rekeying
from gossipsa.core.model.effects import MoveNumbers, OutboundNumbers
from gossipsa.core.model.failover_messages import ClientClaim, CloseWindows
from gossipsa.core.model.inputs import PacketLimitReached
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.packed_record import PackedRecord
from gossipsa.identifiers import ClientId, Epoch, GatewayName, IpAddress
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.lanes import ROUND_PACKETS, SHARED_FIRST, NumberRange
from gossipsa.ipsec.security_association import ends_of


class TakeoverNumbers(FailoverComponent):
    """Chooses a takeover's epoch, and its sequence numbers from the lanes that this instance was granted."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ledger = shared.ledger

    def claim_granted(self, claim: ClientClaim, record: ClientRecord | PackedRecord) -> None:
        """Record that another replica may take the client over, and send up to the claim's ceilings.

        Args:
            record: the local copy, before its ceilings are raised to those of the claim.
        """
        context = self._contexts.open(claim.client)
        claims = context.claims
        if claims is None or not _claims_explain_ceilings(claims, record):
            claims = context.begin_claims(record)
        claims.add(claim.epoch, {entry.outbound_spi: entry.ceiling for entry in claim.ceilings})

    def claim_ended(self, client: ClientId, epoch: Epoch) -> None:
        """Stop counting a claim's ceilings. The client did not answer, so the claimant sent no ESP."""
        context = self._contexts.get(client)
        if context is not None and context.claims is not None:
            context.claims.end(epoch)

    def choose(self, attempt: TakeoverAttempt, record: ClientRecord) -> bool:
        """Give the attempt a new epoch and sequence numbers. Return False if a key has no usable lane."""
        attempt.raise_epoch(record.epoch, self._me.boot)
        attempt.use_numbers(self.free_ranges(record))
        if len(attempt.ranges) < len(record.keys):
            if not record.is_from_ticket and not _has_spoiled_key(record):
                self._outbox.report("no-lane", client=record.client, gateway=attempt.owner)
            return False
        return True

    def suffice(self, attempt: TakeoverAttempt, record: ClientRecord) -> bool:
        """Return False if a switchover lacks sequence numbers for some key.

        The client may have rekeyed while it was queued, so the numbers are chosen again if its keys have
        changed. A failover always proceeds: it replaces a key without numbers before it sends anything.
        """
        if not attempt.consented:
            return True
        if attempt.ranges.keys() != {key.outbound_spi for key in record.keys}:
            attempt.use_numbers(self.free_ranges(record))
        return len(attempt.ranges) == len(record.keys)

    def spend(self, attempt: TakeoverAttempt, record: ClientRecord) -> None:
        """Give up the attempt's numbers, because ESP may have used them, and choose others."""
        for key in record.keys:
            if (numbers := attempt.ranges.get(key.outbound_spi)) is not None:
                self._ledger.spend((record.client, key.outbound_spi, key.creator), numbers)
        attempt.use_numbers(self.free_ranges(record))

    def free_ranges(self, record: ClientRecord) -> dict[int, NumberRange]:
        """Return this instance's first range above all numbers that may have been sent, by outbound SPI.

        Spoiled keys, and those without a usable lane, are left out.
        """
        ranges = {}
        context = self._contexts.get(record.client)
        if (
            context is not None
            and context.claims is not None
            and not _claims_explain_ceilings(context.claims, record)
        ):
            context.forget_claims()
        claims = context.claims if context is not None else None
        for key in record.keys:
            counters = record.counters_of(key.outbound_spi)
            ceiling = key.ceiling if claims is None else _effective_ceiling(claims, key.outbound_spi)
            above = max(ceiling, counters.sent if counters else 0)
            if record.owner == self._me.gateway:
                # This gateway released the client. A replica may have served it since, without telling us.
                above += ROUND_PACKETS
            numbers = self._ledger.choose((record.client, key.outbound_spi, key.creator), above=above)
            if numbers is not None and key.outbound_spi not in record.spoiled:
                ranges[key.outbound_spi] = numbers
        return ranges


def _has_spoiled_key(record: ClientRecord) -> bool:
    return any(map(record.ceiling_of, record.spoiled))


def _claims_explain_ceilings(claims: OthersClaims, record: ClientRecord | PackedRecord) -> bool:
    """True if `claims` still applies: the epoch is the same, and only claims have raised the ceilings."""
    return claims.epoch == record.epoch and all(
        key.ceiling <= max(claims.known.get(key.outbound_spi, 0), claims.raised.get(key.outbound_spi, 0))
        for key in record.keys
    )


def _effective_ceiling(claims: OthersClaims, outbound_spi: int) -> int:
    """Return the highest number that may have been sent, disregarding claims that have ended."""
    claimed = (ceilings.get(outbound_spi, 0) for _, ceilings in claims.open.values())
    return max(claims.known.get(outbound_spi, 0), *claimed, 0)


def ceilings_after_takeover(record: ClientRecord) -> dict[int, int]:
    """By outbound SPI, the highest number that a gateway may have sent in an unreported takeover."""
    return {key.outbound_spi: max(key.ceiling, SHARED_FIRST) + ROUND_PACKETS for key in record.keys}


_RAISE_WAIT_NS = 1_000_000_000
"""How long to wait for the replicas to acknowledge a raised ceiling."""


def _can_have_served(gateway: GatewayName, context: ClientContext) -> bool:
    """True for a former owner, and for a replica, which may have taken the client during a partition."""
    record, taken = context.record, context.evidence.taken
    replicas = (*record.replicas, *(taken.replicas if taken else ()))
    return gateway in (*record.former_owners, *context.owned.former, *(each.gateway for each in replicas))


class RaisedCeilings(FailoverComponent):
    """Moves an owned client's outbound SA to a higher range, after announcing that to the replicas."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._ledger = shared.ledger
        self._rekeying = Rekeying(shared)
        self._deadlines.on(Due.CEILING, self.use_known)

    def packet_limit_reached(self, event: PacketLimitReached, *, now_ns: int) -> None:
        """Request a rekey of an SA that is near or at its packet limit.

        An SA that sends in a lane and has not stopped yet also moves to the next range.
        """
        context = self._owner_of(event.outbound_spi, event.destination)
        if context is None:
            return
        record = context.record
        # A key that has expired or is spoiled is installed with a limit of 0.
        if event.outbound_spi not in (*context.installed.expired, *record.spoiled):
            self._outbox.report("fence-hit" if event.hard else "fence-near", client=record.client)
        if event.hard or not refuses_child_rekeys(record.state.ike_sa):
            self._rekeying.children(context, (event.outbound_spi,), Need.LIMIT, now_ns=now_ns)
        ceiling = record.ceiling_of(event.outbound_spi)
        if ceiling >= SHARED_FIRST and not event.hard:
            self._go_above(context, event.outbound_spi, ceiling, now_ns)

    def numbers_spent(self, context: ClientContext, outbound_spi: int, *, now_ns: int) -> None:
        """Give a fresh range to an SA that has none. This also helps a client that refuses rekeys."""
        for key in () if context.record.is_from_ticket else context.record.keys:
            if key.outbound_spi == outbound_spi:
                self._go_above(context, outbound_spi, key.ceiling, now_ns)

    def go_above_target(self, context: ClientContext, *, now_ns: int) -> None:
        """Move all keys above the numbers that a switchover's target may have used in its first range."""
        record = context.record
        for outbound_spi, above in ceilings_after_takeover(record).items():
            # mark: lane-exhausted-on-return
            if not self._go_above(context, outbound_spi, above, now_ns):
                # The client may drop lower numbers as replays now, so only a new key helps.
                self._rekeying.children(context, (outbound_spi,), Need.LIMIT, now_ns=now_ns)

    def hear_last_numbers(
        self, message: CloseWindows, *, now_ns: int, sender: GatewayName | None = None
    ) -> None:
        """Move above a rival that took the same client over, in a range that this gateway never heard of.

        Args:
            sender: its counters count only for clients that it can have served. None skips that check.
        """
        for update in message.updates:
            if (context := self._contexts.ours(update.client)) is None:
                continue
            if sender is not None and not _can_have_served(sender, context):
                continue
            sent = {each.outbound_spi: each.sent for each in update.counters}
            for key in context.record.keys:
                if SHARED_FIRST <= key.ceiling < sent.get(key.outbound_spi, 0):
                    # mark: rivals-numbers-passed
                    self._go_above(context, key.outbound_spi, sent[key.outbound_spi], now_ns)

    def use_known(self, context: ClientContext, now_ns: int) -> None:
        """Give the kernel the new ranges once all replicas have acknowledged them or timed out (rule J2)."""
        raising = context.installed.raising
        if not raising:
            return
        is_known = len(context.owned.acknowledged_by()) == len(context.owned.copies)
        for spi, (numbers, due_ns) in tuple(raising.items()):
            if is_known or now_ns >= due_ns:
                context.installed.ceiling_raised(spi)
                self._move_numbers(context.record, spi, numbers)
        if raising:
            self._deadlines.set(Due.CEILING, context, min(due_ns for _, due_ns in raising.values()))
        else:
            self._deadlines.cancel(Due.CEILING, context)

    def _go_above(self, context: ClientContext, outbound_spi: int, above: int, now_ns: int) -> bool:
        """Raise a key's ceiling to the end of this instance's first range above `above`.

        `use_known` later gives the range to the kernel. Return False if there is no such range.
        """
        record, raising = context.record, context.installed.raising or {}
        if outbound_spi in raising or outbound_spi in record.spoiled:
            return True
        key = next(key for key in record.keys if key.outbound_spi == outbound_spi)
        numbers = self._ledger.choose((record.client, key.outbound_spi, key.creator), above=above)
        if numbers is None:
            self._outbox.report("no-lane", client=record.client)
            return False
        self._replicator.raise_ceiling(record.client, outbound_spi, numbers)
        context.installed.raise_ceiling(outbound_spi, numbers, due_ns=now_ns + _RAISE_WAIT_NS)
        self._contexts.note_changed(context)
        return True

    def _move_numbers(self, record: ClientRecord, outbound_spi: int, numbers: NumberRange) -> None:
        children = record.state.children
        child = next((child for child in children if child.outbound_spi == outbound_spi), None)
        # mark: removed-key-skipped
        if child is None:
            return
        self._outbox.do(
            MoveNumbers(
                client=record.client,
                state=record.state,
                numbers=OutboundNumbers(
                    outbound_spi=outbound_spi,
                    inbound_spi=child.inbound_spi,
                    sent=numbers.first - 1,
                    packet_limit=numbers.last,
                    received=0,
                    window_bitmap=(),
                ),
            )
        )

    def _owner_of(self, outbound_spi: int, destination: IpAddress) -> ClientContext | None:
        for context in self._contexts.all_ours():
            state = context.record.state
            if any(
                child.outbound_spi == outbound_spi and ends_of(child, state.ike_sa)[1] == destination
                for child in state.children
            ):
                return context
        return None
