"""The session of a client that this gateway serves: its totals, its age and its deadlines. No IO."""

import math
from typing import NamedTuple

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.sad.traffic import TrafficLedger
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.daemon.features.radius.observer import Observation
from gossipsa.daemon.features.radius.packet import StatusType, TerminateCause
from gossipsa.daemon.features.radius.session import (
    ATTRIBUTES_BYTES_MAX,
    NO_USAGE,
    Request,
    Session,
    usage_difference,
    usage_max,
    usage_sum,
)
from gossipsa.daemon.features.radius.session_file import SavedSa, SavedSession
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.wire.relayed import Usage

_FIRST_UPDATE_S = 3.0
"""Delays the first Interim-Update after a move until the former owner has sent its final totals."""
_TERMINATE_AGAIN_S = 1.0
"""How long a client has to confirm the deletion of its IKE_SA."""


class Now(NamedTuple):
    """A moment on both clocks. Only the wall clock means something to another gateway."""

    steady_s: float
    unix_s: float


class ServedSession:
    """One client's session. The totals are what earlier owners counted plus what this gateway has.

    Attributes:
        session: its constant fields; `snapshot` has the current totals and age.
        sas: the SAs that may have uncounted traffic, and whether each is inbound.
        update_at_s: when gossipsa's next Interim-Update is due.
        terminations: how often charon was asked to end the session.
    """

    def __init__(self, session: Session, state: ClientState, *, now: Now) -> None:
        self.session = session
        self.state = state
        self.sas: dict[SaId, bool] = {}
        self.update_at_s = math.inf
        self.terminations = 0
        self._terminated_s = -math.inf
        self._started_s = now.steady_s - session.aged(now.unix_s).age_s
        self._inherited = self._counted = NO_USAGE
        self._floor = session.usage
        """Totals that were already reported, and that may include traffic of the present SAs."""
        self.follow(state)
        if not session.is_charons:
            self.take_charge(now=now)

    def follow(self, state: ClientState) -> None:
        self.state = state
        for outbound, inbound in sa_pairs(state):
            self.sas |= {outbound: False, inbound: True}

    def carry_marks(self, ledger: TrafficLedger) -> None:
        """Keep counting the SAs whose change of address the ledger has missed, as during a restart.

        charon preserves an SA's counters when its client roams. The ledger cannot match the IDs itself,
        because two clients may have chosen the same SPI.
        """
        latest: dict[tuple[int, bool], SaId] = {}
        for sa, is_inbound in self.sas.items():
            if ledger.knows(sa):
                latest[sa.spi, is_inbound] = sa
        for outbound, inbound in sa_pairs(self.state):
            for sa, is_inbound in ((outbound, False), (inbound, True)):
                if not ledger.knows(sa) and (before := latest.get((sa.spi, is_inbound))):
                    ledger.migrate(before, sa)

    def take_charge(self, *, now: Now) -> None:
        """Start accounting for the session in charon's place."""
        self.session = replace(self.session, is_charons=False)
        if self.session.attributes:
            self.update_at_s = now.steady_s + _FIRST_UPDATE_S

    def inherit(self, usage: Usage) -> None:
        """Take the totals of the former owner. Repeated and outdated totals change nothing."""
        self._inherited = usage_max(self._inherited, usage)

    def observe(self, heard: Observation, *, default_interval_s: int, now: Now) -> None:
        """Update the session from charon's packets."""
        session, age_s = self.session, now.steady_s - heard.heard_s + heard.age_s
        if heard.timeout_s is not None:
            timeout_s = heard.timeout_s and max(0.0, heard.heard_s - self._started_s) + heard.timeout_s
            session = replace(session, timeout_s=timeout_s, interval_s=heard.interval_s)
        if 0 < len(heard.attributes) <= ATTRIBUTES_BYTES_MAX:
            if not session.attributes:
                shift_s = self._started_s - (now.steady_s - age_s)
                self._started_s -= shift_s
                timeout_s = session.timeout_s and max(1.0, session.timeout_s + shift_s)
                session = replace(session, timeout_s=timeout_s)
            interval_s = session.interval_s or default_interval_s
            session = replace(session, attributes=heard.attributes, interval_s=interval_s)
            self._floor = usage_max(self._floor, heard.usage)
        self.session = session

    def count(self, ledger: TrafficLedger) -> None:
        """Add the traffic since the last call. The ledger must have just read `sas`."""
        current = {sa for pair in sa_pairs(self.state) for sa in pair}
        for sa, is_inbound in tuple(self.sas.items()):
            octets, packets = ledger.take(sa)
            if is_inbound:
                self._counted = usage_sum(self._counted, Usage(bytes_in=octets, packets_in=packets))
            else:
                self._counted = usage_sum(self._counted, Usage(bytes_out=octets, packets_out=packets))
            if sa not in current and not ledger.is_live(sa):
                del self.sas[sa]
        self.inherit(usage_difference(self._floor, self._counted))

    @property
    def usage(self) -> Usage:
        return usage_max(self._floor, usage_sum(self._inherited, self._counted))

    def snapshot(self, now: Now) -> Session:
        age_s = max(0.0, now.steady_s - self._started_s)
        return replace(self.session, usage=self.usage, age_s=age_s, started_unix_s=max(0, now.unix_s - age_s))

    def interim_update(self, now: Now) -> Request:
        """Return the Interim-Update, and schedule the next one."""
        self.update_at_s = now.steady_s + (self.session.interval_s or math.inf)
        return Request(status=StatusType.INTERIM_UPDATE, session=self.snapshot(now))

    def stop(self, now: Now) -> Request:
        cause = TerminateCause.SESSION_TIMEOUT if self.terminations else TerminateCause.USER_REQUEST
        return Request(status=StatusType.STOP, session=self.snapshot(now), cause=cause)

    def begin_termination(self, now: Now) -> bool:
        """Return True, and count the attempt, if gossipsa has to end the session now."""
        session = self.session
        if session.is_charons or not 0 < session.timeout_s <= now.steady_s - self._started_s:
            return False
        if now.steady_s < self._terminated_s + _TERMINATE_AGAIN_S:
            return False
        self._terminated_s = now.steady_s
        self.terminations += 1
        return True

    def save(self, client: ClientId, ledger: TrafficLedger, now: Now) -> SavedSession:
        """The state from which the next instance can count the traffic that it has missed."""
        sas = (
            SavedSa(id=sa, is_inbound=is_inbound, mark=ledger.taken_until(sa))
            for sa, is_inbound in self.sas.items()
        )
        return SavedSession(
            client=client,
            spis=self.state.ike_sa.spis,
            session=self.snapshot(now),
            inherited=self._inherited,
            counted=self._counted,
            sas=tuple(sas),
        )

    def restore(self, saved: SavedSession) -> None:
        self._inherited, self._counted = saved.inherited, saved.counted
        self.sas |= {sa.id: sa.is_inbound for sa in saved.sas}
