"""A gateway's IKE daemon whose sessions have timers."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any

from gossipsa.identifiers import BootId, ClientId
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis
from sim.engine.observations import Milestone
from sim.engine.virtual_clock import Action
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_kernel import TimedKernel
from sim.timers.timed_session import Scheduler, TimedSession
from sim.world.ike_daemon import DaemonSession, SimulatedIkeDaemon
from sim.world.ike_session import IkeSession
from sim.world.negotiation import client_name


def timed(session: IkeSession) -> TimedSession:
    """Narrow the type of a session in a run with lifetimes."""
    assert isinstance(session, TimedSession)
    return session


class TimedIkeDaemon(SimulatedIkeDaemon):
    """Its jobs end with the process.

    Args:
        lifetimes: by client, which is also the name of its connection.
        draws: the source of the random parts of lifetimes.
    """

    def __init__(
        self,
        *,
        lifetimes: Mapping[str, Lifetimes],
        draws: Random,
        tell: Callable[[TimedSession, Milestone, int], None],
        kernel: TimedKernel,
        **named: Any,
    ) -> None:
        super().__init__(kernel=kernel, **named)
        self._lifetimes, self._tell = lifetimes, tell
        self._scheduler = Scheduler(
            kernel=kernel,
            random=draws,
            find=self._with_current,
            submit=self._run_job,
            tell=self._reached,
            waits_ns=lambda: self._waits_ns,
        )

    def reload_settings(self, waits_ns: tuple[int, ...]) -> None:
        """Use other retransmission timeouts. An existing IKE_SA keeps its own."""
        self._waits_ns = waits_ns

    def _reached(self, session: TimedSession, milestone: Milestone, spi: int) -> None:
        """The event with a new SA's deadlines may follow the report of the SA."""
        self._tell(session, milestone, spi)
        if milestone in (Milestone.IKE_NEGOTIATED, Milestone.SA_NEGOTIATED):
            self._clock.after(0, lambda: self._report_if_there(session))

    def _report_if_there(self, session: TimedSession) -> None:
        if any(known.session is session and known.told is not None for known in self):
            self.session_changed(session)

    def connect(self, name: str, **named: Any) -> ClientState:
        state = super().connect(name, **named)
        timed(self._sessions[-1].session).start()
        return state

    def import_client(
        self, client: ClientId, state: ClientState, *, is_passive: bool, follower: BootId
    ) -> DaemonSession:
        known = super().import_client(client, state, is_passive=is_passive, follower=follower)
        # The caller has yet to install the SAs.
        self._clock.after(0, timed(known.session).time_new_sas)
        return known

    def add_child(self, session: IkeSession, child: ChildSa, *, with_outbound: bool) -> None:
        super().add_child(session, child, with_outbound=with_outbound)
        timed(session).time_new_sas()

    def add_outbound(self, session: IkeSession, child: ChildSa) -> None:
        super().add_outbound(session, child)
        timed(session).time_new_sas()

    def session_gave_up(self, session: IkeSession) -> None:
        self._scheduler.tell(timed(session), Milestone.GAVE_UP, 0)
        super().session_gave_up(session)

    def _new_session(self, state: ClientState, **named: Any) -> IkeSession:
        return TimedSession(state, self._scheduler, self._lifetimes[client_name(state)], **named)

    def _with_current(self, spis: IkeSpis) -> TimedSession | None:
        return next((timed(each.session) for each in self if each.state.ike_sa.spis == spis), None)

    def _run_job(self, job: Action) -> None:
        if not self._stopped:
            self.submit(job)
