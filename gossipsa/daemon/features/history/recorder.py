"""Turns this gateway's events into accounts for the failover history. No IO."""

import math
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass
from ipaddress import ip_address

from gossipsa.core.drain import DrainReason
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import Report
from gossipsa.core.model.release_reasons import ADDRESS_MOVED, MOVED_EARLIER, NOT_IN_CHARON, SILENT_AT_STOP
from gossipsa.daemon.features.history.entries import ADDRESSES_MAX, TEXT_MAX, Account
from gossipsa.identifiers import GatewayName, IpAddress

_QUIET_S = 15.0
"""After this time without a move, the next one starts a new account."""
_SETTLING_S = 1.0
_STOPPED = "strongSwan stopped or restarted"
_VACANT = "no gateway held the address after a restart (lost clients are not counted)"
_UNSERVED = "charon could not serve its clients"


@dataclass(slots=True)
class _Absence:
    """Another gateway is suspected, dead or stopped."""

    since_s: float
    clients: int
    """This gateway's share of its clients, counted before any was taken over."""
    instance: object
    cause: str = ""
    """Empty while it is only suspected."""
    account: Account | None = None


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
        last_holder: returns the holder of an address according to the stored history, or "".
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
        last_holder: Callable[[str], str],
        changed: Callable[[], object],
    ) -> None:
        self._inspection, self._own = inspection, inspection.name
        self._now_s, self._unix_s = now_s, unix_s
        self._fails_back = fails_back
        self._last_holder = last_holder
        self._notify = changed
        self._open: dict[str, _Open] = {}
        self._changed: dict[int, Account] = {}
        self._absent: dict[str, _Absence] = {}
        self._failures: dict[str, Account] = {}
        """By origin, the account of its last failure, while its clients may still be asleep."""
        self._restarted_s: dict[str, float] = {}
        self._holders: dict[IpAddress, GatewayName] = {}
        self._hints: dict[str, tuple[float, str]] = {}
        """The time and detail of the latest events that can explain a move."""
        self.handlers: dict[str, Callable[[Report], None]] = {
            **dict.fromkeys(("gateway-suspected", "gateway-failed", "gateway-left"), self._gateway_absent),
            **dict.fromkeys(("gateway-alive", "gateway-refuted", "gateway-restarted"), self._gateway_back),
            **dict.fromkeys(("move-requested", "track-failed", "client-not-imported"), self._hint),
            **dict.fromkeys(("takeover-begun", "client-held"), self._takeover_tried),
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
        for origin, each in tuple(self._open.items()):
            quiet_s = self._now_s() - each.active_s
            if quiet_s < _SETTLING_S or (not each.account.settled and self._inspection.count_arriving()):
                continue
            self._settle(each.account)
            if quiet_s >= _QUIET_S:
                del self._open[origin]
        changed, self._changed = self._changed, {}
        return [copy(each) for each in changed.values()]

    def _note_sleepers(self) -> None:
        asleep = self._inspection.count_asleep(also_unreachable=True) if self._failures else {}
        for name, account in tuple(self._failures.items()):
            if account.asleep != asleep.get(name, 0):
                self._amend(account).asleep = asleep.get(name, 0)
            if not (account.asleep or name in self._absent or name in self._open):
                del self._failures[name]

    # Clients and addresses that arrive

    def _gateway_absent(self, report: Report) -> None:
        name = report.gateway
        assert name is not None
        if name not in self._absent:
            clients = self._inspection.count_first_copies(name)
            self._absent[name] = _Absence(self._now_s(), clients, self._inspection.standby(name))
        if report.event == "gateway-failed":
            self._absent[name].cause = "stopped answering"
        elif report.event == "gateway-left":
            self._absent[name].cause = "went down after gossipsa was stopped"

    def _gateway_back(self, report: Report) -> None:
        name = report.gateway
        assert name is not None
        absence = self._absent.pop(name, None)
        is_same = absence is None or absence.instance == self._inspection.standby(name)
        if report.event == "gateway-restarted" or not is_same:
            self._restarted_s[name] = self._now_s()
        if absence is not None and (account := absence.account) is not None:
            self._close(name)
            if not is_same and (account.asleep or self._inspection.count_arriving()):
                # It releases the clients that have been silent, and their takeovers belong to this failover.
                self._open[name] = _Open(account, self._now_s() - (self._unix_s() - account.time), 0.0)
                self._extend(name)
            if is_same:
                # It was only cut off, and still has the clients that were not taken over.
                account.expected = max(0, account.expected - self._inspection.count_first_copies(name))
                self._amend(account)

    def _takeover_tried(self, report: Report) -> None:
        if report.gateway in self._absent and self._absent[report.gateway].account is None:
            self._arrival(report.gateway)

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
        elif origin != self._own:
            account = self._arrival(origin)
            _add_address(account, address)
            if account.planned and not is_passed:
                is_restarted = self._now_s() - self._restarted_s.get(origin, -math.inf) < _QUIET_S
                account.cause, account.planned = "restarted" if is_restarted else "lost its address", False
        elif is_first_holder and not (is_passed or self._inspection.was_found_here(address)):
            # All gateways were down, so none has seen the failure.
            former = self._last_holder(str(address))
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
                # If its charon kept answering, the gateway has been absent for long, and went down only now.
                ago_s = self._now_s() - absence.since_s
                absence.account = self._begin(origin, absence.cause, ago_s=ago_s if ago_s < _QUIET_S else 0)
                absence.account.expected = absence.clients
                self._failures[origin] = absence.account
            else:
                # The origin's account has the cause.
                self._begin(origin, "handed over", planned=True)
        return self._extend(origin)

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
            # The winner has served the clients all along, or has its own account of their takeover.
            account = self._begin(self._own, "gave up an address that two gateways held", planned=True)
            account.target = self._inspection.address_holders().get(address, "")
            self._close(self._own)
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
            self._departure("", fault="restarted without its clients").expected += 1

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
