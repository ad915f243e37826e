"""Turns this gateway's events into accounts for the failover history. No IO."""

import math
from collections import deque
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass, field
from ipaddress import ip_address

from gossipsa.core.drain import DrainReason
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import Report
from gossipsa.core.model.release_reasons import ADDRESS_MOVED, MOVED_EARLIER, NOT_IN_CHARON, SILENT_AT_STOP
from gossipsa.daemon.features.history.entries import ADDRESSES_MAX, RESTARTED, TEXT_MAX, Account
from gossipsa.daemon.features.history.ledger import ACCOUNTS_MAX, Ledger
from gossipsa.identifiers import ClientId, GatewayName, IpAddress

_QUIET_S = 15.0
"""After this time without a move, the next one starts a new account."""
_SETTLING_S = 1.0
_TURN_S, _TURNS_MAX = 1.0, 8
"""Gateways that have no copies take turns to record a failure, so that a large mesh writes few accounts."""
_FAILED = "stopped answering"
_STOPPED = "strongSwan stopped or restarted"
_VACANT = "no gateway held the address after a restart"
_UNSERVED = "charon could not serve its clients"


@dataclass(slots=True)
class _Absence:
    """Another gateway is suspected, dead or stopped."""

    since_s: float
    clients: int
    """This gateway's share of its clients, counted before any was taken over."""
    instance: str
    reported: int | None
    cause: str = ""
    """Empty while it is only suspected."""
    account: Account | None = None
    silent_s: float = math.inf
    """Since when its charon is known to be silent, if no takeover has begun."""
    back_s: float = math.inf
    presumed: set[ClientId] = field(default_factory=set)
    """Its clients that this gateway serves without their confirmation."""
    yielded: int = 0
    """How many of those have turned out to be another gateway's."""
    conceded: set[str] = field(default_factory=set)
    """The addresses that have turned out to be another gateway's."""


@dataclass(slots=True)
class _Open:
    account: Account
    began_s: float
    active_s: float


class Recorder:
    """Has at most one open account for each origin.

    Args:
        now_s, unix_s: a monotonic clock, and the date.
        fails_back: whether failback is configured.
        stored: the accounts of all gateways so far.
        reported: returns the number of clients that an instance of a gateway last reported, or None.
        changed: called when `take_changes` has something new.

    Attributes:
        handlers: by event name.
    """

    def __init__(
        self,
        inspection: Inspection,
        *,
        now_s: Callable[[], float],
        unix_s: Callable[[], float],
        fails_back: bool,
        stored: Ledger,
        reported: Callable[[str, str], int | None],
        changed: Callable[[], object],
    ) -> None:
        self._inspection, self._own = inspection, inspection.name
        self._now_s, self._unix_s = now_s, unix_s
        self._fails_back = fails_back
        self._stored, self._reported = stored, reported
        self._notify = changed
        self._open: dict[str, _Open] = {}
        self._changed: dict[int, Account] = {}
        self._absent: dict[str, _Absence] = {}
        self._ended: list[_Absence] = []
        """The absences that have just ended. The gateways are still settling who has which client."""
        self._failures: dict[str, Account] = {}
        """By origin, the account of its last failure, while its clients may still be asleep."""
        self._verdicts = deque(
            (copy(each) for each in stored if each.author == self._own != each.origin and each.instance),
            maxlen=ACCOUNTS_MAX,
        )
        """The accounts of failures. The return of an instance can disprove one, also after a restart here."""
        self._alone = -math.inf
        """When this gateway last lost sight of all others, in Unix seconds."""
        self._restarted_s: dict[str, float] = {}
        self._holders: dict[IpAddress, GatewayName] = {}
        self._hints: dict[str, tuple[float, str]] = {}
        """The time and detail of the latest events that can explain a move."""
        self.handlers: dict[str, Callable[[Report], None]] = {
            **dict.fromkeys(("gateway-suspected", "gateway-failed", "gateway-left"), self._gateway_absent),
            **dict.fromkeys(("gateway-alive", "gateway-refuted", "gateway-restarted"), self._gateway_back),
            **dict.fromkeys(("move-requested", "track-failed", "client-not-imported"), self._hint),
            **dict.fromkeys(("takeover-begun", "client-held"), self._takeover_tried),
            **dict.fromkeys(("client-confirmed", "client-yielded"), self._presumption_ended),
            "client-presumed": self._client_presumed,
            "address-unreachable": self._address_unreachable,
            "client-moved": self._client_arrived,
            "address-held": self._address_arrived,
            "address-left": self._address_left,
            "client-handed-over": self._client_switched_over,
            "client-released": self._client_released,
            "stop-incomplete": self._stop_incomplete,
        }

    def take_changes(self) -> list[Account]:
        """Return copies of the accounts that have changed. Call this about once a second."""
        self._holders |= self._inspection.address_holders()
        self._note_sleepers()
        self._correct_takeovers()
        for origin, each in tuple(self._open.items()):
            quiet_s = self._now_s() - each.active_s
            if quiet_s < _SETTLING_S or (not each.account.settled and self._inspection.count_arriving()):
                continue
            self._settle(each.account)
            if quiet_s >= _QUIET_S:
                del self._open[origin]
        changed, self._changed = self._changed, {}
        return [copy(each) for each in changed.values()]

    def unrecorded(self) -> list[str]:
        """Return the dead gateways that had clients, and whose failure no gateway has recorded."""
        return [
            name
            for name, absence in self._absent.items()
            if absence.cause == _FAILED and absence.reported and absence.account is None
            if not self._is_recorded(
                name, since=self._unix_s() - (self._now_s() - absence.since_s) - _QUIET_S
            )
        ]

    def record_silence(self, name: str) -> None:
        """Record the failure of one of `unrecorded`, whose charon is silent. No takeover may ever begin."""
        absence = self._absent[name]
        turn = min(_TURNS_MAX, sum(other < self._own for other in self._inspection.live_peers()))
        absence.silent_s = min(absence.silent_s, self._now_s())
        if self._now_s() - absence.silent_s >= turn * _TURN_S:
            self._amend(self._begin_failure(name, absence))

    def record_restart(self, instance: str, *, since: float) -> None:
        """An earlier instance has had clients since a Unix time, and this one has found none of them."""
        if not any(
            it.gateway == self._own and not it.planned and it.time > since for it in self._stored.entries()
        ):
            self._departure("", fault=RESTARTED).instance = instance

    def _is_recorded(self, name: str, *, since: float) -> bool:
        return any(
            it.origin == name and it.instance and not it.returned and it.time > since for it in self._stored
        )

    def _note_sleepers(self) -> None:
        asleep = self._inspection.count_asleep(also_unreachable=True) if self._failures else {}
        for name, account in tuple(self._failures.items()):
            if account.asleep != asleep.get(name, 0):
                self._amend(account).asleep = asleep.get(name, 0)
            if not (account.asleep or name in self._absent or name in self._open):
                del self._failures[name]

    def _correct_takeovers(self) -> None:
        """Uncount what this gateway took while the origin was only out of reach, or in a race of standbys."""
        self._ended = [each for each in self._ended if self._now_s() - each.back_s < _QUIET_S]
        for absence in self._absences():
            account = absence.account
            if account is None or not (account.returned or self._now_s() - absence.since_s < _QUIET_S):
                continue
            if absence.yielded:
                self._amend(account).moved -= min(account.moved, absence.yielded)
                account.expected -= min(account.expected, absence.yielded) if account.returned else 0
                absence.yielded = 0
            if not account.moved and absence.conceded.intersection(account.addresses):
                kept = (each for each in account.addresses if each not in absence.conceded)
                self._amend(account).addresses = tuple(kept)

    def _absences(self) -> tuple[_Absence, ...]:
        return (*self._absent.values(), *self._ended)

    # Clients and addresses that arrive

    def _gateway_absent(self, report: Report) -> None:
        name = report.gateway
        assert name is not None
        if name not in self._absent:
            clients = self._inspection.count_first_copies(name)
            instance = self._instance(name)
            self._absent[name] = _Absence(self._now_s(), clients, instance, self._reported(name, instance))
        if report.event == "gateway-failed":
            self._absent[name].cause = _FAILED
            if not self._inspection.live_peers():
                self._alone = self._unix_s()
        elif report.event == "gateway-left":
            self._absent[name].cause = "went down after gossipsa was stopped"

    def _gateway_back(self, report: Report) -> None:
        name = report.gateway
        assert name is not None
        absence = self._absent.pop(name, None)
        is_same = absence is None or absence.instance == self._instance(name)
        if report.event == "gateway-restarted" or not is_same:
            self._restarted_s[name] = self._now_s()
        if absence is not None and (account := absence.account) is not None:
            self._close(name)
            absence.back_s = self._now_s()
            self._ended.append(absence)
            if not is_same and (account.asleep or self._inspection.count_arriving()):
                # It releases the clients that have been silent, and their takeovers belong to this failover.
                self._open[name] = _Open(account, self._now_s() - (self._unix_s() - account.time), 0.0)
                self._extend(name)
        self._withdraw_verdicts(self._instance(name))

    def _withdraw_verdicts(self, instance: str) -> None:
        """An instance is alive. If it was declared dead, it was only out of reach, and kept its clients."""
        wrong = [each for each in self._verdicts if each.instance == instance and not each.returned]
        together = [each for each in self._verdicts if abs(each.time - self._alone) < _QUIET_S]
        if any(each in together for each in wrong):
            # This gateway was the isolated one. That also clears the gateways that have restarted since.
            wrong += together
        for account in wrong:
            account.returned = account.settled = True
            self._amend(account).expected = min(account.expected, account.moved)

    def _instance(self, name: GatewayName) -> str:
        instance = self._inspection.last_instance(name)
        return instance.boot.hex() if instance else ""

    def _takeover_tried(self, report: Report) -> None:
        if report.gateway in self._absent and self._absent[report.gateway].account is None:
            self._arrival(report.gateway)

    def _client_presumed(self, report: Report) -> None:
        if report.gateway in self._absent and report.client is not None:
            self._absent[report.gateway].presumed.add(report.client)

    def _presumption_ended(self, report: Report) -> None:
        for absence in self._absences():
            if report.client in absence.presumed:
                absence.presumed.remove(report.client)
                absence.yielded += report.event == "client-yielded"

    def _client_arrived(self, report: Report) -> None:
        failure = self._failures.get(report.gateway or "")
        if failure is not None and failure.asleep and report.gateway not in self._open:
            # A sleeper's late takeover does not prolong the failover.
            self._amend(failure).moved += 1
        elif report.gateway is not None and report.gateway != self._own:
            self._arrival(report.gateway).moved += 1
        elif self._own in self._open:
            self._extend(self._own).moved += 1

    def _address_arrived(self, report: Report) -> None:
        address = ip_address(report.detail.partition(": ")[0])
        is_first_holder = report.gateway is None and address not in self._holders
        origin = report.gateway or self._holders.get(address, self._own)
        self._holders[address] = self._own
        is_passed = self._inspection.was_passed_here(address)
        own = self._open.get(self._own)
        if own and str(address) in own.account.addresses and not (is_passed or report.gateway):
            account = self._extend(self._own)
            account.cause = f"{account.cause}; took {address} back"[:TEXT_MAX]
            self._close(self._own)
        elif is_passed and origin in self._absent and self._absent[origin].account:
            # This gateway has missed who took the address from the dead one. The sender's account lists it.
            return
        elif origin != self._own:
            account = self._arrival(origin)
            _add_address(account, address)
            if account.planned and not is_passed:
                is_restarted = self._now_s() - self._restarted_s.get(origin, -math.inf) < _QUIET_S
                account.cause, account.planned = "restarted" if is_restarted else "lost its address", False
        elif is_first_holder and not (is_passed or self._inspection.was_found_here(address)):
            # All gateways were down, so none has seen the failure.
            former = self._stored.last_holder(str(address))
            if former not in ("", self._own):
                if former not in self._open:
                    self._begin(former, _VACANT)
                _add_address(self._extend(former), address)

    def _arrival(self, origin: str) -> Account:
        """The account for something that arrives from another gateway now."""
        absence = self._absent.get(origin)
        if absence is not None and absence.account is not None and origin not in self._open:
            # A client that answers late is no longer lost, but does not prolong the failover.
            return self._amend(absence.account)
        is_failure = absence is not None and absence.account is None and bool(absence.cause)
        if is_failure or origin not in self._open:
            if (own := self._open.get(self._own)) and own.account.target == origin:
                self._close(self._own)
            if absence is not None and is_failure:
                self._begin_failure(origin, absence)
            else:
                # The origin's account has the cause.
                self._begin(origin, "handed over", planned=True)
        return self._extend(origin)

    def _begin_failure(self, origin: str, absence: _Absence) -> Account:
        # If its charon kept answering, the gateway has been absent for long, and went down only now.
        ago_s = self._now_s() - absence.since_s
        is_recent = ago_s < _QUIET_S
        account = absence.account = self._begin(origin, absence.cause, ago_s=ago_s if is_recent else 0)
        account.expected, account.instance = absence.clients, absence.instance
        account.reported = absence.reported if is_recent else None
        self._failures[origin] = account
        self._verdicts.append(account)
        return account

    # Clients and addresses that leave

    def _hint(self, report: Report) -> None:
        self._hints[report.event] = (self._now_s(), report.detail)

    def _address_unreachable(self, report: Report) -> None:
        if report.gateway is not None:
            self._hint(report)

    def _address_left(self, report: Report) -> None:
        text, _, fault = report.detail.partition(": ")
        address = ip_address(text)
        if report.gateway is not None:
            self._holders[address] = report.gateway
            account = self._departure(report.gateway)
        elif fault:
            account = self._departure("", fault=fault)
        else:
            # Two gateways held it. The winner had it all along, or has its own account of taking it.
            for absence in self._absences():
                absence.conceded.add(str(address))
            return
        _add_address(account, address)

    def _client_switched_over(self, report: Report) -> None:
        self._departure(report.gateway or "").expected += 1

    def _client_released(self, report: Report) -> None:
        if report.detail == NOT_IN_CHARON:
            self._departure("", fault=_UNSERVED).expected += 1
        elif report.detail == SILENT_AT_STOP:
            self._departure("").expected += 1
        elif report.detail == ADDRESS_MOVED:
            if self._own in self._open:
                self._extend(self._own).expected += 1
        elif report.detail != MOVED_EARLIER and report.client and self._inspection.is_released(report.client):
            self._departure("", fault=RESTARTED).expected += 1

    def _stop_incomplete(self, report: Report) -> None:
        account = self._departure("")
        account.stayed, account.cause = report.count, f"{_STOPPED} ({report.detail})"[:TEXT_MAX]
        account.planned = True

    def _departure(self, target: str, *, fault: str = "") -> Account:
        """The account for something that leaves this gateway now."""
        if self._own not in self._open:
            cause, planned = (fault, False) if fault else self._cause()
            self._begin(self._own, cause, planned=planned)
            self._close(target)
        account = self._extend(self._own)
        account.target = target or account.target
        return account

    def _cause(self) -> tuple[str, bool]:
        """Why this gateway gives up a client or an address, and whether that is planned."""
        reasons, now_s = self._inspection.drain_reasons, self._now_s()
        recent = {event for event, (at_s, _) in self._hints.items() if now_s - at_s < _QUIET_S}
        _, check = self._hints.get("track-failed", (0, ""))
        causes = (
            (DrainReason.STOPPING in reasons, _STOPPED, True),
            (DrainReason.IKE_DAEMON_MISSING in reasons, "charon was down or did not respond", False),
            (DrainReason.TRACK_FAILED in reasons, f"check failed ({check})", False),
            (DrainReason.OPERATOR in reasons, "drained by the operator", True),
            ("move-requested" in recent, "moved by the operator", True),
            ("address-unreachable" in recent, "its service address stopped answering probes", False),
            (self._fails_back and "client-not-imported" not in recent, "failback", True),
        )
        return next(((cause, planned) for applies, cause, planned in causes if applies), (_UNSERVED, False))

    # Open accounts

    def _begin(self, origin: str, cause: str, *, planned: bool = False, ago_s: float = 0.0) -> Account:
        self._close(origin)
        time = round(self._unix_s() - ago_s, 3)
        account = Account(author=self._own, origin=origin, time=time, cause=cause[:TEXT_MAX], planned=planned)
        self._open[origin] = _Open(account, self._now_s() - ago_s, self._now_s())
        return account

    def _extend(self, origin: str) -> Account:
        each = self._open[origin]
        each.active_s = self._now_s()
        each.account.duration_s, each.account.settled = round(each.active_s - each.began_s, 3), False
        return self._amend(each.account)

    def _close(self, origin: str) -> None:
        if (each := self._open.pop(origin, None)) is not None:
            self._settle(each.account)

    def _settle(self, account: Account) -> None:
        if not account.settled:
            self._amend(account).settled = True

    def _amend(self, account: Account) -> Account:
        account.version += 1
        self._changed[id(account)] = account
        self._notify()
        return account


def _add_address(account: Account, address: IpAddress) -> None:
    account.addresses = tuple(dict.fromkeys((*account.addresses, str(address))))[:ADDRESSES_MAX]
