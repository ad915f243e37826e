"""Keeps the RADIUS sessions of one gateway in step with its clients. No IO."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping
from itertools import islice
from typing import NamedTuple

from msgspec.structs import replace

from gossipsa.backends.kernel.xfrm.sad.traffic import Traffic, TrafficLedger
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, Report
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.features.radius.charon_sas import CharonSa
from gossipsa.daemon.features.radius.observer import Observation
from gossipsa.daemon.features.radius.packet import StatusType
from gossipsa.daemon.features.radius.served import Now, ServedSession
from gossipsa.daemon.features.radius.servers import PluginSettings
from gossipsa.daemon.features.radius.session import Request, Session, session_of, usage_max
from gossipsa.daemon.features.radius.session_file import SavedSession
from gossipsa.daemon.features.radius.unserved import UnservedSessions
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, IkeSpis
from gossipsa.wire.relayed import ReportSessions, SeekSessions, SessionKey

_EAP_AUTHENTICATED = 1 << 4
_ORIGINAL_INITIATOR = 1 << 6
"""Conditions of an IKE_SA, from charon's ike_sa.h."""
_LEARNED_WITHIN_S = 5.0
"""A client that has no session this long after it arrived was authenticated unobserved."""
_DELETED_WITHIN_S = 2.0
"""How long to wait for the kernel's final counters of a client that has left."""
_POLLED_AT_ONCE = 64
_UPDATED_AT_ONCE = 256


class _Departure(NamedTuple):
    client: ClientId
    served: ServedSession
    has_moved: bool
    at: Now


class Accountant:
    """Follows each session from its client's arrival to its Stop, or to its next owner.

    Args:
        submit: queues an accounting request.
        stop_delay_s: returns how long to seek a session before stopping it.

    Attributes:
        changed: the clients whose attachment is outdated.
        to_rekey: the clients whose IKE_SA must get new SPIs. A charon that a client has left remembers the
            session under its SPIs, and would account for it a second time after a failback.
        is_unsaved: True if the session file is outdated.
    """

    def __init__(
        self,
        ledger: TrafficLedger,
        saved: Iterable[SavedSession],
        *,
        submit: Callable[[Request], None],
        report: Callable[[Report], None],
        stop_delay_s: Callable[[], float],
    ) -> None:
        self._ledger = ledger
        self._submit = submit
        self._report = report
        self._stop_delay_s = stop_delay_s
        self.served: dict[ClientId, ServedSession] = {}
        self.unserved = UnservedSessions()
        self.changed: dict[ClientId, None] = {}
        self.to_rekey: dict[ClientId, IkeSpis] = {}
        self.is_unsaved = False
        self._saved = {each.client: each for each in saved}
        self._saved_by_spis = {each.spis: each.client for each in self._saved.values()}
        # Set the marks now, because an SA may be deleted before its client is found.
        for sa in (sa for each in self._saved.values() for sa in each.sas):
            ledger.set_mark(sa.id, Traffic(*sa.mark))
        self._clients: dict[IkeSpis, ClientId] = {}
        self._unlearned: dict[ClientId, tuple[ClientState, float]] = {}
        """The clients without accounting attributes, and when they arrived."""
        self._departures: deque[_Departure] = deque()

    # Clients

    def client_changed(self, change: OwnedClientChanged, *, now: Now) -> None:
        client, before, after = change.client, change.before, change.after
        if before is not None:
            self._clients.pop(before.state.ike_sa.spis, None)
        if after is None:
            self._depart(client, has_moved=change.cause is OwnershipCause.MOVED, now=now)
            return
        self._clients[after.state.ike_sa.spis] = client
        if before is None:
            self._arrive(after, is_taken_over=change.cause is OwnershipCause.TAKEN_OVER, now=now)
        elif before.state != after.state:
            if client in self._unlearned:
                self._unlearned[client] = after.state, self._unlearned[client][1]
            if client in self.served:
                self.served[client].follow(after.state)
                self.served[client].carry_marks(self._ledger)
                self.is_unsaved = True

    def charon_restarted(self, *, now: Now) -> None:
        """Take charge of all sessions, because the new charon does not know them."""
        for client, served in self.served.items():
            served.take_charge(now=now)
            self.changed[client] = None
        self.is_unsaved = True

    def _arrive(self, record: ClientRecord, *, is_taken_over: bool, now: Now) -> None:
        client, session = record.client, session_of(record)
        saved = self._saved.pop(self._saved_by_spis.get(record.state.ike_sa.spis, client), None)
        if session is None and saved is not None:
            session = saved.session
        if session is None or not session.attributes:
            self._unlearned[client] = record.state, now.steady_s
        if session is None:
            return
        if is_taken_over:
            session = self._taken_over(client, session.aged(now.unix_s), now)
        elif record.former_owners or (saved is not None and not saved.session.is_charons):
            session = replace(session, is_charons=False)
        served = self._serve(client, session, record.state, now)
        if is_taken_over:
            served.inherit(session.usage)
        elif saved is not None:
            served.restore(saved)
            served.carry_marks(self._ledger)

    def _taken_over(self, client: ClientId, session: Session, now: Now) -> Session:
        key, session = session.key(client), replace(session, is_charons=False)
        if (sought := self.unserved.found(key)) is not None:
            session = replace(session, usage=usage_max(session.usage, sought.usage))
        if self.unserved.is_stopped(key):
            session = replace(session.successor(), started_unix_s=now.unix_s)
            self._submit(Request(status=StatusType.START, session=session))
            self._report(Report(event="radius-session-restarted", client=client))
        return session

    def _serve(self, client: ClientId, session: Session, state: ClientState, now: Now) -> ServedSession:
        served = self.served[client] = ServedSession(session, state, now=now)
        self.changed[client] = None
        self.is_unsaved = True
        return served

    def _depart(self, client: ClientId, *, has_moved: bool, now: Now) -> None:
        for table in (self._unlearned, self.changed, self.to_rekey):
            table.pop(client, None)
        if (served := self.served.pop(client, None)) is not None and served.session.attributes:
            self._departures.append(_Departure(client, served, has_moved, now))
        self.is_unsaved |= served is not None

    def finish_departures(self, *, now: Now) -> None:
        """Stop or seek the sessions of clients that have left, once their SAs' final counters are known."""
        while self._departures:
            client, served, has_moved, at = self._departures[0]
            is_late = now.steady_s - at.steady_s >= _DELETED_WITHIN_S
            if not is_late and any(map(self._ledger.is_live, served.sas)):
                return
            self._departures.popleft()
            self.is_unsaved = True
            if client in self.served:
                self.served[client].inherit(served.usage)
                continue
            served.count(self._ledger)
            if has_moved:
                self._seek(client, served.snapshot(at), now, needs_rekey=served.session.is_charons)
                continue
            self.unserved.stopped(served.session.key(client))
            if not served.session.is_charons:
                self._submit(served.stop(at))

    # charon's packets

    def learn(self, heard: Observation, sa: CharonSa, plugin: PluginSettings, *, now: Now) -> bool:
        """Apply an observation to the client of its IKE_SA. Returns False if there is no such client yet."""
        client = self._clients.get(sa.spis)
        # A packet of another host can pass this one, and have the same NAS-Port.
        if client is None or not heard.user.endswith(sa.user):
            return False
        served = self.served.get(client)
        if served is None:
            state = self._unlearned[client][0]
            served = self._serve(client, _with_timeout_of(sa, state, now), state, now)
        if served.session.is_charons:
            before = served.session
            served.observe(heard, default_interval_s=plugin.interval_s, now=now)
            self.changed[client] = None
            self.is_unsaved |= served.session != before
        if served.session.attributes:
            self._unlearned.pop(client, None)
        return True

    def unlearned(self) -> tuple[ClientId, ...]:
        return tuple(self._unlearned)

    def review_unlearned(
        self,
        clients: Iterable[ClientId],
        sas: Mapping[IkeSpis, CharonSa],
        plugin: PluginSettings,
        *,
        now: Now,
    ) -> int:
        """Keep the timeouts of clients whose packets were missed. Returns how many lack their accounting."""
        missing = 0
        for client in filter(self._unlearned.__contains__, clients):
            state, since_s = self._unlearned[client]
            ike_sa = state.ike_sa
            if now.steady_s - since_s < _LEARNED_WITHIN_S:
                continue
            if client not in self.served and (sa := sas.get(ike_sa.spis)) is not None:
                session = _with_timeout_of(sa, state, now)
                if session.timeout_s:
                    self._serve(client, session, state, now)
            is_exempt = plugin.requires_virtual_ip and not ike_sa.virtual_addresses
            missing += plugin.accounting and not is_exempt and not _is_initiated_here(state)
        return missing

    # Counters

    def updates_due(self, clients: Iterable[ClientId], *, now: Now) -> list[ClientId]:
        served = self.served
        return [each for each in clients if each in served and served[each].update_at_s <= now.steady_s]

    def to_read(self, due: Iterable[ClientId]) -> dict[ClientId, ServedSession]:
        """The sessions whose SAs to read next: those with an update due, and those read longest ago."""
        clients = (*islice(due, _UPDATED_AT_ONCE), *islice(self.served, _POLLED_AT_ONCE))
        return {client: self.served[client] for client in clients if client in self.served}

    def were_read(self, sessions: Mapping[ClientId, ServedSession], *, now: Now) -> None:
        for client, served in sessions.items():
            if self.served.get(client) is not served:
                continue
            self.served[client] = self.served.pop(client)
            before = served.usage
            served.count(self._ledger)
            if served.usage != before:
                self.changed[client] = None
            if served.update_at_s <= now.steady_s:
                self._submit(served.interim_update(now))

    def expired(self, clients: Iterable[ClientId], *, now: Now) -> dict[IkeSpis, bool]:
        """The IKE_SAs to end because of Session-Timeout, and whether each has outlived an earlier attempt."""
        due = {each: it for each in clients if (it := self.served.get(each)) and it.begin_termination(now)}
        for client, served in due.items():
            if served.terminations == 1:
                self._report(Report(event="radius-session-expired", client=client))
        return {served.state.ike_sa.spis: served.terminations > 1 for served in due.values()}

    # Other gateways

    def copy_unserved(
        self, record: ClientRecord, *, has_owner_left: bool, now: Now, ended: Now | None = None
    ) -> None:
        """Seek the session of a copy that could not be taken over, or was dropped without its owner.

        Args:
            ended: when the client lost its service, if that was before `now`.
        """
        session = session_of(record)
        # The charon of a gateway that has left the mesh still accounts for its own clients.
        if session and record.client not in self.served and not (has_owner_left and session.is_charons):
            self._seek(record.client, session.aged((ended or now).unix_s), now)

    def answer(self, message: SeekSessions, *, is_pending: Callable[[ClientId], bool]) -> ReportSessions:
        """Take another gateway's totals, and report what is known here about its sessions."""
        served: list[SessionKey] = []
        pending, stopped = served.copy(), served.copy()
        for sought in message.sessions:
            key, client = sought.key, sought.key.client
            own = self.served.get(client)
            if own is not None and own.session.key(client) == key:
                served.append(key)
                if not own.session.is_charons:
                    own.inherit(sought.usage)
                    self.changed[client] = None
                    self.is_unsaved = True
                    if sought.needs_rekey:
                        self.to_rekey.setdefault(client, own.state.ike_sa.spis)
            elif self.unserved.is_stopped(key):
                stopped.append(key)
            elif client in self._saved or is_pending(client):
                pending.append(key)
            else:
                self.unserved.raise_usage(key, sought.usage)
        return ReportSessions(served=tuple(served), pending=tuple(pending), stopped=tuple(stopped))

    def _seek(self, client: ClientId, session: Session, now: Now, *, needs_rekey: bool = False) -> None:
        self.unserved.seek(
            session.key(client),
            session,
            needs_rekey=needs_rekey,
            delay_s=self._stop_delay_s(),
            now_s=now.steady_s,
        )

    # Restarts

    def to_save(self) -> list[tuple[ClientId, ServedSession]]:
        return [*self.served.items(), *((each.client, each.served) for each in self._departures)]

    @property
    def unclaimed(self) -> list[SavedSession]:
        """The previous instance's sessions whose clients have not been found."""
        return list(self._saved.values())

    def close_unclaimed(self, *, is_same_charon: bool, now: Now) -> None:
        """Settle the sessions of clients that disconnected while gossipsa was not running."""
        for client, saved in self._saved.items() if is_same_charon else ():
            if saved.session.is_charons:
                self.unserved.stopped(saved.session.key(client))
            else:
                self._seek(client, saved.session, now)
        self.is_unsaved |= bool(self._saved)
        self._saved, self._saved_by_spis = {}, {}


def _with_timeout_of(sa: CharonSa, state: ClientState, now: Now) -> Session:
    """A new session. Unless an Access-Accept is heard, it ends when charon demands reauthentication."""
    session = Session(started_unix_s=now.unix_s)
    if sa.reauth_at_s is None or not state.ike_sa.conditions & _EAP_AUTHENTICATED:
        return session
    return replace(session, timeout_s=max(1.0, sa.reauth_at_s - now.steady_s))


def _is_initiated_here(state: ClientState) -> bool:
    """charon accounts only as a responder."""
    return bool(state.ike_sa.conditions & _ORIGINAL_INITIATOR)
