"""One end of an IKE session with charon's timers.

charon never cancels a job. A job names its IKE_SA by the SPIs, so it acts on a later import of that IKE_SA,
and is dropped if it finds none, or a passive one. An activation starts the IKE_SA's timers from zero, and an
import does the same for the time limits of its CHILD_SAs. An imported CHILD_SA gets no inactivity job.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from random import Random
from typing import Any

from gossipsa.backends.kernel.backend import SaId
from gossipsa.core.model.dates import spi_of
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.message import Message
from gossipsa.ikev2.nat_detection import is_encapsulated
from gossipsa.ikev2.registry import NotifyType
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IkeSpis
from sim.engine.observations import Milestone
from sim.engine.virtual_clock import SECOND_NS, Action
from sim.timers.lifetimes import Lifetimes
from sim.timers.timed_kernel import TimedKernel
from sim.world.ike_session import RETRY_MAX_NS, RETRY_MIN_NS, IkeSession, has_notify


@dataclass(frozen=True, slots=True, kw_only=True)
class Scheduler:
    """What the jobs need of the IKE daemon that runs them."""

    kernel: TimedKernel
    random: Random
    find: Callable[[IkeSpis], TimedSession | None]
    """Returns the session whose current IKE_SA has these SPIs."""
    submit: Callable[[Action], None]
    """Runs a job, once the daemon is not stalled."""
    tell: Callable[[TimedSession, Milestone, int], None]
    """Reports a milestone, with the SPI of the ESP SA that it concerns, or 0."""
    waits_ns: Callable[[], tuple[int, ...]] = tuple
    """Returns the retransmission timeouts for a new IKE_SA, if the operator can change them."""


class TimedSession(IkeSession):
    """A session that rekeys, checks its peer and expires by itself. `start` starts a negotiated one."""

    def __init__(self, state: ClientState, scheduler: Scheduler, lifetimes: Lifetimes, **named: Any) -> None:
        super().__init__(state, **named)
        self.lifetimes = lifetimes
        self.reauth_ns: int | None = None
        """The deadline for reauthentication. A rekey of the IKE_SA keeps it."""
        self.listed: dict[int, ListedLifetime] = {}
        """The timers of its SAs, as VICI lists them, but on the simulator's clock."""
        self.has_unreported_timers = False
        self._scheduler = scheduler
        self._heard_ns = 0
        self._imported = {child.inbound_spi for child in state.children} if self.is_passive else set()
        self._imported_ike_sa = state.ike_sa.spis if self.is_passive else None

    def has_negotiated(self, sa: IkeSpis | int) -> bool:
        """Return whether this daemon, and not gossipsa, times an IKE_SA or an inbound ESP SA."""
        return sa != self._imported_ike_sa and sa not in self._imported

    @property
    def waits_ns(self) -> tuple[int, ...]:
        return self._waits_ns

    @waits_ns.setter
    def waits_ns(self, waits_ns: tuple[int, ...]) -> None:
        """A request in flight keeps its last transmission."""
        sendings = self._in_flight.sendings if self._in_flight else 0
        self._waits_ns = waits_ns + waits_ns[-1:] * (sendings - len(waits_ns))

    @property
    def awaits_ike_rekey(self) -> bool:
        """True if a rekey of the IKE_SA is in flight, or queued behind another request."""
        return self.is_rekeying_ike_sa or any(each.rekeys_ike_sa for each in self._waiting)

    def has_just_asked(self, within_ns: int) -> bool:
        """Return whether a request is in flight that was first sent within that time."""
        sent_ns = self._in_flight.sent_ns if self._in_flight else ()
        return bool(sent_ns) and self._clock.now_ns - sent_ns[0] < within_ns

    def start(self) -> None:
        """Start all timers after IKE_AUTH. The SAs must be in the kernel."""
        self._scheduler.tell(self, Milestone.IKE_NEGOTIATED, 0)
        self._establish()
        self.time_new_sas()

    def time_new_sas(self) -> None:
        """Give the SAs that were just installed their limits. Each direction draws its own rekey time."""
        kernel, settings, ike_sa = self._scheduler.kernel, self.lifetimes.child, self.state.ike_sa
        for child in () if self._closed else self.state.children:
            inbound = SaId(child.inbound_spi, ike_sa.local.address)
            for sa_id in filter(
                kernel.lacks_limits, (inbound, SaId(child.outbound_spi, ike_sa.remote.address))
            ):
                advance = self._scheduler.random.randint(0, min(settings.rand_time, settings.rekey_time))
                has_soft = settings.rekey_time and (settings.rand_time or sa_id == inbound)
                soft_s = max(1, settings.rekey_time - advance) if has_soft else 0
                self._list(child.outbound_spi, soft_s, settings.life_time)
                kernel.limit_time(
                    sa_id,
                    soft_s=soft_s,
                    hard_s=settings.life_time,
                    expired=partial(self._sa_expired, child.outbound_spi),
                )
                if child.inbound_spi not in self._imported:
                    self._scheduler.tell(self, Milestone.SA_NEGOTIATED, sa_id.spi)
                    if sa_id == inbound and settings.inactivity:
                        self._later(settings.inactivity * SECOND_NS, partial(self._check_activity, child))

    def end_after_over_time(self) -> None:
        """Schedule the IKE_SA's hard lifetime, as if its rekey had fallen due now."""
        self._schedule(self.lifetimes.over_time * SECOND_NS, TimedSession.expire)

    def _list(self, spi: int, rekey_s: int, hard_s: int = 0) -> None:
        alive = {spi_of(self.state.ike_sa), *(child.outbound_spi for child in self.state.children)}
        self.listed = {each: it for each, it in self.listed.items() if each in alive}
        if spi not in self.listed:
            self.listed[spi] = ListedLifetime(spi, self._clock.now_ns, rekey_s, hard_s)
            self.has_unreported_timers = True

    # Jobs.

    def expire(self) -> None:
        """Delete the IKE_SA at its hard lifetime. If a DELETE is in flight, charon no longer waits for it."""
        self._scheduler.tell(self, Milestone.IKE_EXPIRY, 0)
        if self._in_flight is not None and self._in_flight.request.deletes_ike_sa:
            self._owner.session_gave_up(self)
        else:
            self._is_wedged = False
            self.dismiss(is_urgent=True)

    def expire_child(self, outbound_spi: int) -> None:
        """Delete a CHILD_SA at its hard lifetime and create it again, unless a rekey replaces it first."""
        if (child := self._child(outbound_spi)) is None or outbound_spi in self._expired | self._closing:
            return
        self._scheduler.tell(self, Milestone.CHILD_EXPIRY, child.inbound_spi)
        self._expired.add(outbound_spi)
        self._replace_expired(child)

    def _replace_expired(self, child: ChildSa) -> None:
        if self._closed or self._child(child.outbound_spi) is None or child.outbound_spi in self._closing:
            return
        if self.is_asking:
            # The task waits in charon's queue, and finds nothing to do if the request in flight is the rekey.
            self._later(SECOND_NS // 10, partial(self._replace_expired, child))
        elif child.outbound_spi in self._replaced:
            self._remove_child(child.outbound_spi)
            self._report()
        else:
            self._delete_child(child)
            self._ask_for_child(child, is_rekey=False)

    def _sa_expired(self, outbound_spi: int, is_hard: bool) -> None:
        job = self.expire_child if is_hard else self.rekey_child
        self._scheduler.submit(lambda: None if self.is_passive or self._closed else job(outbound_spi))

    def _check_liveness(self) -> None:
        """ESP postpones DPD only if it travels in UDP, on the same path as IKE."""
        delay_ns, heard_ns = self.lifetimes.dpd_delay * SECOND_NS, self._heard_ns
        if is_encapsulated(self.state.ike_sa):
            used = (self._scheduler.kernel.used_ns(child.inbound_spi) for child in self.state.children)
            heard_ns = max((heard_ns, *used))
        # charon counts whole seconds.
        silent_ns = (self._clock.now_ns // SECOND_NS - heard_ns // SECOND_NS) * SECOND_NS
        if self.is_asking:
            silent_ns = 0
        elif silent_ns >= delay_ns:
            self._scheduler.tell(self, Milestone.DPD, 0)
            self.check_peer()
            silent_ns = 0
        self._schedule(delay_ns - silent_ns, TimedSession._check_liveness)

    def _check_activity(self, child: ChildSa) -> None:
        if self._closed or self._child(child.outbound_spi) is None or child.outbound_spi in self._closing:
            return
        used_ns = max(map(self._scheduler.kernel.used_ns, (child.inbound_spi, child.outbound_spi)))
        remaining_ns = used_ns + self.lifetimes.child.inactivity * SECOND_NS - self._clock.now_ns
        if used_ns and remaining_ns > 0:
            self._later(remaining_ns, partial(self._check_activity, child))
        else:
            self._scheduler.tell(self, Milestone.INACTIVITY, child.inbound_spi)
            self.delete_child(child.outbound_spi)

    def _establish(self) -> None:
        """Schedule the jobs of an IKE_SA that has been negotiated or activated."""
        settings, now_ns = self.lifetimes, self._clock.now_ns
        self._heard_ns = now_ns
        due_ns = []
        if settings.rekey_time:
            due_ns.append(self._draw_ns(settings.rekey_time))
            self._schedule(due_ns[0], TimedSession.rekey_ike)
        self._list(spi_of(self.state.ike_sa), sum(due_ns) // SECOND_NS)
        if settings.reauth_time:
            self.reauth_ns = self.reauth_ns or now_ns + self._draw_ns(settings.reauth_time)
            due_ns.append(max(0, self.reauth_ns - now_ns))
        if due_ns:
            self._schedule(min(due_ns) + settings.over_time * SECOND_NS, TimedSession.expire)
        if settings.dpd_delay:
            self._schedule(settings.dpd_delay * SECOND_NS, TimedSession._check_liveness)

    def _draw_ns(self, seconds: int) -> int:
        spread = self.lifetimes.rand_time
        return (seconds - (self._scheduler.random.randrange(spread) if spread else 0)) * SECOND_NS

    def _schedule(self, delay_ns: int, job: Callable[[TimedSession], None]) -> None:
        """Run a job later, on whichever session then has the current SPIs."""
        find, spis = self._scheduler.find, self.state.ike_sa.spis

        def run() -> None:
            if (session := find(spis)) is not None and not session.is_passive:
                job(session)

        self._later(delay_ns, run)

    def _later(self, delay_ns: int, job: Action) -> None:
        self._clock.after(delay_ns, partial(self._scheduler.submit, job))

    def _retry_ns(self) -> int:
        return self._scheduler.random.randrange(RETRY_MIN_NS, RETRY_MAX_NS)

    # Overrides of `IkeSession`.

    @property
    def is_deleting_child(self) -> bool:
        return super().is_deleting_child or any(map(self._child, self._expired))

    def activate(self, message_id_initiator: int) -> None:
        was_passive = self.is_passive
        super().activate(message_id_initiator)
        if was_passive:
            self._establish()

    def rekey_ike(self) -> None:
        self._scheduler.tell(self, Milestone.IKE_REKEY, 0)
        super().rekey_ike()

    def rekey_child(self, outbound_spi: int) -> None:
        child = self._child(outbound_spi)
        if child is None or outbound_spi in self._replaced:
            return
        if outbound_spi in self._closing:
            # charon's rekey task does nothing then, but its job starts the postponed requests.
            self._next()
        else:
            self._scheduler.tell(self, Milestone.CHILD_REKEY, child.inbound_spi)
            super().rekey_child(outbound_spi)

    def _refused_ike_rekey(self) -> None:
        self._schedule(self._retry_ns(), TimedSession.rekey_ike)

    def _refused_child(self, pattern: ChildSa, answer: Message, *, is_rekey: bool) -> None:
        is_final = has_notify(answer, NotifyType.NO_PROPOSAL_CHOSEN)
        if is_rekey and is_final and pattern.outbound_spi not in self._expired:
            self._later(self._retry_ns(), partial(self.rekey_child, pattern.outbound_spi))
        else:
            super()._refused_child(pattern, answer, is_rekey=is_rekey)

    def _replace_ike_sa(self, **named: Any) -> None:
        super()._replace_ike_sa(**named)
        self._waits_ns = self._scheduler.waits_ns() or self._waits_ns
        self._scheduler.tell(self, Milestone.IKE_NEGOTIATED, 0)
        self._establish()
        # The new IKE_SA starts the tasks that it has inherited.
        self._later(0, self._next)

    def _receive_response(self, spis: IkeSpis, message: Message) -> None:
        if self._in_flight is not None and self._in_flight.message_id == message.message_id:
            self._heard_ns = self._clock.now_ns
        super()._receive_response(spis, message)

    def _receive_request(self, ike_sa: IkeSa, message: Message, data: bytes, source: Endpoint) -> None:
        if message.message_id in (ike_sa.message_id_responder, ike_sa.message_id_responder - 1):
            self._heard_ns = self._clock.now_ns
        super()._receive_request(ike_sa, message, data, source)
