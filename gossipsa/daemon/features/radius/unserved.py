"""Decides which gateway sends the Stop of a session that may have no owner. No IO.

A gateway that loses sight of a session asks all others whether they serve it, and includes its totals. The
new owner takes the totals and answers. If no gateway answers in time, the asking gateway sends the Stop.
"""

from dataclasses import dataclass

from msgspec.structs import replace

from gossipsa.daemon.features.radius.observer import put_bounded
from gossipsa.daemon.features.radius.packet import StatusType, TerminateCause
from gossipsa.daemon.features.radius.session import Request, Session, usage_max
from gossipsa.wire.relayed import ReportSessions, SessionKey, SoughtSession, Usage

SESSIONS_MAX = 131_072
_ASK_AGAIN_S = 2.0
_PENDING_S = 3 * _ASK_AGAIN_S
"""How long another gateway's takeover postpones the Stop."""


@dataclass(slots=True)
class _Sought:
    session: Session
    needs_rekey: bool
    ask_at_s: float
    stop_at_s: float


class UnservedSessions:
    """The sessions that this gateway is asking about, and those that are known to be stopped."""

    def __init__(self) -> None:
        self._sought: dict[SessionKey, _Sought] = {}
        self._stopped: dict[SessionKey, None] = {}

    def __len__(self) -> int:
        return len(self._sought)

    def seek(
        self, key: SessionKey, session: Session, *, needs_rekey: bool = False, delay_s: float, now_s: float
    ) -> None:
        """Start asking about a session. Its Stop, after `delay_s`, will report it as it is now."""
        if key in self._sought:
            self.raise_usage(key, session.usage)
        elif session.attributes and key not in self._stopped:
            put_bounded(
                self._sought, key, _Sought(session, needs_rekey, now_s, now_s + delay_s), SESSIONS_MAX
            )

    def raise_usage(self, key: SessionKey, usage: Usage) -> None:
        if (sought := self._sought.get(key)) is not None:
            sought.session = replace(sought.session, usage=usage_max(sought.session.usage, usage))

    def found(self, key: SessionKey) -> Session | None:
        """Stop asking about a session that is served. Returns the session if it was sought."""
        sought = self._sought.pop(key, None)
        return None if sought is None else sought.session

    def stopped(self, key: SessionKey) -> None:
        self._sought.pop(key, None)
        put_bounded(self._stopped, key, None, SESSIONS_MAX)

    def is_stopped(self, key: SessionKey) -> bool:
        return key in self._stopped

    def hear(self, report: ReportSessions, *, now_s: float) -> None:
        for key in report.served:
            self.found(key)
        for key in report.stopped:
            self.stopped(key)
        for key in report.pending:
            if (sought := self._sought.get(key)) is not None:
                sought.stop_at_s = max(sought.stop_at_s, now_s + _PENDING_S)

    def questions(self, *, now_s: float) -> list[SoughtSession]:
        """The sessions to ask the other gateways about now."""
        due = [(key, each) for key, each in self._sought.items() if each.ask_at_s <= now_s]
        for _, each in due:
            each.ask_at_s = now_s + _ASK_AGAIN_S
        return [SoughtSession(key=key, usage=it.session.usage, needs_rekey=it.needs_rekey) for key, it in due]

    def stops(self, *, now_s: float) -> dict[SessionKey, Request]:
        """The Stops to send now."""
        due = {key: each.session for key, each in self._sought.items() if each.stop_at_s <= now_s}
        for key in due:
            self.stopped(key)
        return {
            key: Request(status=StatusType.STOP, session=session, cause=TerminateCause.LOST_SERVICE)
            for key, session in due.items()
        }
