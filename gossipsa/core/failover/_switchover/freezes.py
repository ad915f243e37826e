"""Keeps clients' keys from changing during a planned move.

A freeze is a packet filter that the kernel ends by itself. It changes nothing in the IKE daemon, ESP passes,
and both sides retransmit what was dropped. So there is nothing to undo if gossipsa dies.

- A client is frozen at a moment when it has no rekey in flight. All messages of its IKE_SA are dropped.
- A service address has too many clients for such a moment. Only requests that start a rekey are dropped, and
  the address moves when the rekeys in flight have ended.

A hung IKE daemon answers a queued rekey when it resumes, before it learns that the client has moved. Such a
client therefore stays frozen after its switchover, until the IKE daemon has worked off its queue.

A roaming client probes all addresses that charon has advertised, and stays with the first that answers. While
its service address is away, that would be the gateway's own, which is therefore hidden from such probes. At
other times, the daemon only delays them (`backends/kernel/_roaming_filter.py`).
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto

import msgspec

from gossipsa.core.failover._state.client_context import ClientContext
from gossipsa.core.failover._state.states import AT_TARGET
from gossipsa.core.failover._switchover.exchanges import Exchanges
from gossipsa.core.model._ike_daemon import IkeDaemon
from gossipsa.core.model._wiring import Unwired
from gossipsa.core.model.effects import FreezeIke
from gossipsa.core.model.inputs import IkeFrozen
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.sent_request import SentRequest
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import IpAddress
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
_ADDRESS_WAIT_NS = 1_500 * _MS
"""The same for an address. It is shorter, because a retransmitted rekey would be dropped."""
_HIDDEN_NS = 3_000 * _MS


class Readiness(Enum):
    """Whether a client can be offered to its target."""

    NOT_YET = auto()
    FROZEN = auto()
    UNFROZEN = auto()
    """This host cannot freeze it, so it moves without a freeze."""


class _Freeze(msgspec.Struct):
    subject: IkeSpis | IpAddress
    began_ns: int
    number: int
    """Of the first `FreezeIke` that names it."""
    reported_ns: int | None = None
    """When all that the filter let through has been reported. None until the driver has answered."""
    has_failed: bool = False
    busy_ns: int = 0
    """For an address: when a rekey was last seen in flight."""
    has_queued_rekey: bool = False
    """For a client: True if the IKE daemon has not answered its rekey request."""

    def has_settled(self, now_ns: int) -> bool:
        return self.reported_ns is not None and now_ns >= self.reported_ns


class Freezes:
    """The frozen clients and addresses. A move polls `client` or `address` until it may start."""

    def __init__(self, replicator: Replicator, outbox: Outbox, ike_daemon: IkeDaemon) -> None:
        self._ike_daemon = ike_daemon
        self._behind_until_ns = 0
        self._replicator = replicator
        self._outbox = outbox
        self.exchanges = Exchanges()
        self.is_urgent = False
        """True while this gateway cannot serve its clients. Moves then wait for no exchange."""
        self._frozen: dict[ClientContext | IpAddress, _Freeze] = {}
        self.own_addresses: Callable[[], tuple[IpAddress, ...]] = Unwired("Freezes.own_addresses", ())
        self._hidden_until_ns = 0
        self._number = 0
        self._has_changed = False
        self._problem = ""

    def client(self, context: ClientContext, *, now_ns: int) -> Readiness:
        """Freeze a client as soon as it is idle. The freeze ends with its switchover."""
        if FreezeIke in self._outbox.ignored:
            return Readiness.UNFROZEN
        may_wait = not self.is_urgent and now_ns < context.handover.switchover.began_ns + CLIENT_WAIT_NS
        if may_wait and not self.exchanges.is_idle(context.record, now_ns=now_ns):
            # The exchange may have begun just before the filter took effect.
            self.thaw(context)
            return Readiness.NOT_YET
        freeze = self._freeze(context, context.ike_sa.spis, now_ns)
        freeze.has_queued_rekey = context.whereabouts.rekey == SentRequest(
            spis=context.ike_sa.spis, message_id=context.ike_sa.message_id_responder
        )
        if freeze.has_failed:
            return Readiness.UNFROZEN
        return Readiness.FROZEN if freeze.has_settled(now_ns) else Readiness.NOT_YET

    def address(self, address: IpAddress, *, now_ns: int) -> bool:
        """Freeze a service address until `thaw`. Return True once it can move."""
        if FreezeIke in self._outbox.ignored or self.is_urgent:
            return True
        self.hide_own_addresses(now_ns=now_ns)
        freeze = self._freeze(address, address, now_ns)
        if not self.exchanges.is_idle_at(address, asked_by_ns=freeze.reported_ns or now_ns, now_ns=now_ns):
            freeze.busy_ns = now_ns
        is_idle = freeze.has_settled(now_ns) and now_ns >= freeze.busy_ns + POLL_NS + _REPORTED_NS
        if not is_idle and now_ns < freeze.began_ns + _ADDRESS_WAIT_NS:
            return False
        for spis, message_id in self.exchanges.unanswered_at(address):
            # The request may have been dropped, so the next holder should try its message ID first.
            client = self._replicator.index.with_ike_sa(spis)
            if client and (owned := self._replicator.get(client)) and owned.record.first_untaken is None:
                self._replicator.note_untaken(client, SentRequest(spis=spis, message_id=message_id))
        return True

    def hide_own_addresses(self, *, now_ns: int) -> None:
        """Hide those without clients. Repeat this once a second for as long as it is needed."""
        if FreezeIke not in self._outbox.ignored and self._hidden_until_ns - now_ns < _HIDDEN_NS * 3 // 4:
            self._hidden_until_ns, self._has_changed = now_ns + _HIDDEN_NS, True

    def ends_ns(self, context: ClientContext) -> int | None:
        """The earliest time at which the kernel thaws a client; None if it is not frozen."""
        freeze = self._frozen.get(context)
        return None if freeze is None or freeze.has_failed else freeze.began_ns + FREEZE_NS

    def thaw(self, frozen: ClientContext | IpAddress) -> None:
        self._has_changed |= self._frozen.pop(frozen, None) is not None

    def applied(self, event: IkeFrozen, *, now_ns: int) -> None:
        """Handle the driver's answer, which also covers all earlier requests."""
        if event.problem and event.problem != self._problem:
            self._outbox.report("freeze-failed", detail=event.problem)
        self._problem = event.problem
        for freeze in self._frozen.values():
            if freeze.reported_ns is None and freeze.number <= event.number:
                freeze.reported_ns, freeze.has_failed = now_ns + _REPORTED_NS, bool(event.problem)

    def finish(self, *, now_ns: int) -> None:
        """At the end of a run, thaw the clients whose switchover is over, and update the filter."""
        if self._ike_daemon.is_hung:
            self._behind_until_ns = now_ns + _WORKED_OFF_NS
        for each, freeze in tuple(self._frozen.items()):
            if not isinstance(each, ClientContext) or each.state in AT_TARGET:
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
        if 0 < self._hidden_until_ns <= now_ns:
            self._hidden_until_ns, self._has_changed = 0, True
        if self._has_changed:
            self._has_changed = False
            self._number += 1
            left = {each.subject: each.began_ns + FREEZE_NS - now_ns for each in self._frozen.values()}
            frozen = tuple((subject, left_ns) for subject, left_ns in left.items() if left_ns > 0)
            hidden = tuple(
                (each, self._hidden_until_ns - now_ns)
                for each in self.own_addresses()
                if self._hidden_until_ns and not self._replicator.index.at(each)
            )
            self._outbox.do(FreezeIke(number=self._number, frozen=frozen, hidden=hidden))

    def _freeze(self, key: ClientContext | IpAddress, subject: IkeSpis | IpAddress, now_ns: int) -> _Freeze:
        freeze = self._frozen.get(key)
        if freeze is None or freeze.subject != subject or now_ns >= freeze.began_ns + FREEZE_NS:
            freeze = self._frozen[key] = _Freeze(subject, now_ns, self._number + 1)
            self._has_changed = True
        return freeze
