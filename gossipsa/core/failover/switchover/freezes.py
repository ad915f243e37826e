"""Keeps clients' keys from changing during a planned move.

A freeze is a packet filter that the kernel ends by itself. It changes nothing in the IKE daemon, ESP passes,
and both sides retransmit what was dropped. So there is nothing to undo if gossipsa dies.

A client is frozen at a moment when it has no rekey in flight, and all messages of its IKE_SA are dropped. A
service address has too many clients for such a moment: see address_stops.py.

A hung IKE daemon answers a queued rekey when it resumes, before it learns that the client has moved. Such a
client therefore stays frozen after its switchover, until the IKE daemon has worked off its queue.
"""

from collections.abc import Collection
from enum import Enum, auto

import msgspec

from gossipsa.core.failover.state.address_stops import AddressStops
from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.exchanges import Exchanges
from gossipsa.core.failover.state.states import AT_TARGET
from gossipsa.core.model.effects import FreezeIke
from gossipsa.core.model.ike_daemon import IkeDaemon
from gossipsa.core.model.inputs import IkeFrozen
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import GatewayInstance, IpAddress
from gossipsa.ipsec.security_association import IkeSpis

_MS = 1_000_000
FREEZE_NS = 10_000 * _MS
"""When the kernel ends a freeze: before strongSwan's second retransmission, and long before it gives up."""
POLL_NS = 25 * _MS
_REPORTED_NS = 40 * _MS
"""The time in which the IKE daemon reports what it has done."""
_WORKED_OFF_NS = 2_000 * _MS
"""The time in which an IKE daemon that has hung works off its queue."""
CLIENT_WAIT_NS = 6_000 * _MS
"""How long a switchover waits for an exchange to end. It allows for one retransmission."""


class Readiness(Enum):
    """Whether a client can be offered to its target."""

    NOT_YET = auto()
    FROZEN = auto()
    UNFROZEN = auto()
    """This host cannot freeze it, so it moves without a freeze."""


class _Freeze(msgspec.Struct):
    subject: IkeSpis
    began_ns: int
    number: int
    """Of the first `FreezeIke` that names it."""
    reported_ns: int | None = None
    """When all that the filter let through has been reported. None until the driver has answered."""
    has_failed: bool = False
    has_queued_rekey: bool = False
    """True if the IKE daemon has not answered the client's rekey request."""

    def has_settled(self, now_ns: int) -> bool:
        return self.reported_ns is not None and now_ns >= self.reported_ns


class Freezes:
    """The frozen clients and addresses. A move polls `client` or `address` until it may start."""

    def __init__(
        self, replicator: Replicator, outbox: Outbox, ike_daemon: IkeDaemon, *, can_freeze: bool
    ) -> None:
        self._can_freeze = can_freeze
        self._ike_daemon = ike_daemon
        self._behind_until_ns = 0
        self._replicator = replicator
        self._outbox = outbox
        self.exchanges = Exchanges()
        self.is_urgent = False
        """True while this gateway cannot serve its clients. Moves then wait for no exchange."""
        self._frozen: dict[ClientContext, _Freeze] = {}
        self.stops = AddressStops(replicator, self.exchanges)
        self._number = 0
        self._has_changed = False
        self._problem = ""

    def client(self, context: ClientContext, *, now_ns: int) -> Readiness:
        """Freeze a client as soon as it is idle. The freeze ends with its switchover."""
        if not self._can_freeze:
            return Readiness.UNFROZEN
        may_wait = not self.is_urgent and now_ns < context.move.switchover.began_ns + CLIENT_WAIT_NS
        if may_wait and not self.exchanges.is_idle(context.record, now_ns=now_ns):
            # The exchange may have begun just before the filter took effect.
            self.thaw(context)
            return Readiness.NOT_YET
        freeze = self._freeze(context, now_ns)
        freeze.has_queued_rekey = context.evidence.rekey == SentRequest(
            spis=context.ike_sa.spis, message_id=context.ike_sa.message_id_responder
        )
        if freeze.has_failed:
            return Readiness.UNFROZEN
        return Readiness.FROZEN if freeze.has_settled(now_ns) else Readiness.NOT_YET

    def awaits_retransmission(self, addresses: Collection[IpAddress], asked_by_ns: int, now_ns: int) -> bool:
        """True while the IKE daemon is about to repeat an early request to a client of these addresses.

        It may be a rekey whose response was lost. No other gateway could finish that, and Android ends a
        session over a second rekey.
        """
        return not self.is_urgent and self.exchanges.awaits_response(addresses, asked_by_ns, now_ns)

    def address(self, address: IpAddress, target: GatewayInstance, *, now_ns: int) -> bool:
        """Stop the clients of a service address. Return True once it can move."""
        if not self._can_freeze or self.is_urgent:
            return True
        return self.stops.advance(address, target, now_ns=now_ns)

    def ends_ns(self, context: ClientContext) -> int | None:
        """The earliest time at which the kernel thaws a client; None if it is not frozen."""
        freeze = self._frozen.get(context)
        return None if freeze is None or freeze.has_failed else freeze.began_ns + FREEZE_NS

    def thaw(self, frozen: ClientContext) -> None:
        self._has_changed |= self._frozen.pop(frozen, None) is not None

    def applied(self, event: IkeFrozen, *, now_ns: int) -> None:
        """Handle the driver's answer, which also covers all earlier requests."""
        if event.problem and event.problem != self._problem:
            self._outbox.report("freeze-failed", detail=event.problem)
        self._problem = event.problem
        self.stops.applied(event, now_ns=now_ns)
        for freeze in self._frozen.values():
            if freeze.reported_ns is None and freeze.number <= event.number:
                freeze.reported_ns, freeze.has_failed = now_ns + _REPORTED_NS, bool(event.problem)

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run, thaw the clients whose switchover is over, and update the filter."""
        if self._ike_daemon.is_hung:
            self._behind_until_ns = now_ns + _WORKED_OFF_NS
        for each, freeze in tuple(self._frozen.items()):
            if each.state in AT_TARGET:
                continue
            if (
                freeze.has_queued_rekey
                and now_ns < self._behind_until_ns
                and each.client not in self._replicator
            ):
                if now_ns >= freeze.began_ns + FREEZE_NS // 2:
                    freeze.began_ns, self._has_changed = now_ns, True
            elif not each.is_leaving:
                self.thaw(each)
        if self._has_changed or self.stops.has_changed:
            self._has_changed = False
            self._number += 1
            ends = dict(self.stops.take_frozen(self._number))
            ends.update((each.subject, each.began_ns + FREEZE_NS) for each in self._frozen.values())
            frozen = tuple((subject, end_ns - now_ns) for subject, end_ns in ends.items() if end_ns > now_ns)
            self._outbox.do(
                FreezeIke(number=self._number, frozen=frozen, awaits_reports=self.stops.awaits_reports)
            )

    def every_second(self, *, now_ns: int) -> None:
        self.exchanges.forget_old(now_ns=now_ns)
        self.stops.every_second(now_ns=now_ns)

    def _freeze(self, context: ClientContext, now_ns: int) -> _Freeze:
        freeze, spis = self._frozen.get(context), context.ike_sa.spis
        if freeze is None or freeze.subject != spis or now_ns >= freeze.began_ns + FREEZE_NS:
            freeze = self._frozen[context] = _Freeze(spis, now_ns, self._number + 1)
            self._has_changed = True
        return freeze
