"""A client with timers of its own, which ends its session when it gives a request up."""

from collections.abc import Callable, Mapping
from random import Random
from typing import Any

from gossipsa.backends.kernel.backend import KernelSa
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSpis
from sim.engine.observations import Milestone
from sim.engine.virtual_clock import VirtualClock
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_kernel import TimedKernel
from sim.timers.timed_session import Scheduler, TimedSession
from sim.world.client import Client
from sim.world.ike_session import IkeSession


class TimedClient(Client):
    """Like a client with a trap policy, it creates a CHILD_SA when it has a packet and no CHILD_SA.

    Its timers run while it sleeps, and their requests are sent when it wakes.

    Args:
        lifetimes: the clients' own settings, by name.
    """

    session: TimedSession
    kernel: TimedKernel

    def __init__(
        self,
        name: str,
        state: ClientState,
        *,
        lifetimes: Mapping[str, Lifetimes],
        tell: Callable[[TimedSession, Milestone, int], None],
        **named: Any,
    ) -> None:
        self._lifetimes, self._tell = lifetimes[name], tell
        super().__init__(name, state, **named)
        self.session.start()

    def send_data(self, serial: int) -> None:
        super().send_data(serial)
        if not self.is_dismissed and not self.lulls:
            self.session.create_missing_child()

    def add_child(self, session: IkeSession, child: ChildSa, *, with_outbound: bool) -> None:
        super().add_child(session, child, with_outbound=with_outbound)
        self.session.time_new_sas()

    def add_outbound(self, session: IkeSession, child: ChildSa) -> None:
        super().add_outbound(session, child)
        self.session.time_new_sas()

    def session_gave_up(self, session: IkeSession) -> None:
        super().session_gave_up(session)
        self._tell(self.session, Milestone.GAVE_UP, 0)
        self.leave()

    def _move_outbound(self, session: IkeSession, child: ChildSa, old: KernelSa) -> None:
        self.kernel.move_sa(old.id, self._sas_of(session, child)[0])

    def _new_parts(
        self, state: ClientState, clock: VirtualClock, random: Random
    ) -> tuple[TimedKernel, TimedSession]:
        kernel = TimedKernel(clock, random_bytes=random.randbytes)
        scheduler = Scheduler(
            kernel=kernel, random=random, find=self._with_current, submit=lambda job: job(), tell=self._tell
        )
        return kernel, TimedSession(state, scheduler, self._lifetimes, owner=self, clock=clock, random=random)

    def _with_current(self, spis: IkeSpis) -> TimedSession | None:
        return self.session if self.session.state.ike_sa.spis == spis and not self.is_dismissed else None
