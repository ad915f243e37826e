"""Suspicion timeouts: how long a silent member has before it is declared dead.

A `Suspicion` records its witnesses and the counter-evidence. Independent confirmations shorten its timeout
logarithmically from the maximum to the minimum (Lifeguard, arXiv 1707.00788, section IV.B), and
counter-evidence cancels confirmations. An unconfirmed suspicion does not become a declaration. The suspect is
probed again at growing intervals instead.

Timeouts are extended when the fault may be local. `LocalHealth` tracks Lifeguard's local health multiplier
and the daemon's lag, and `Hearing` tracks whether any member is heard at all. `Flapping` extends the timeouts
of unstable members.
"""

from collections.abc import Sequence
from heapq import heapify, heappop, heappush
from math import log

import msgspec

from gossipsa.core.swim.messages import SuspicionConfirmation
from gossipsa.core.swim.outputs import Event, MemberFlapping, MemberJoined, MemberRefuted, MemberSteady
from gossipsa.core.swim.settings import NEVER_NS, SwimSettings
from gossipsa.identifiers import GatewayName

ASK_DOUBLINGS_MAX = 4
"""How often the interval between probes of an unconfirmed suspect may double."""


class Suspicion:
    """The local state of a suspicion about one incarnation of one member."""

    __slots__ = (
        "_asked",
        "_grace_ns",
        "_hearers",
        "_postponed_ns",
        "_settings",
        "_testimonies",
        "ask_ns",
        "contradicted",
        "declaration_heard",
        "failed_again",
        "started_ns",
    )

    def __init__(self, *, testimony: SuspicionConfirmation, now_ns: int, settings: SwimSettings) -> None:
        self._settings = settings
        self._testimonies = {testimony.witness: testimony}
        self._asked = 0
        self._grace_ns = now_ns
        self._hearers: dict[GatewayName, None] = {}
        self._postponed_ns = 0
        self.started_ns = now_ns
        self.contradicted = False
        """True once we have notified the witnesses that the suspect answered us."""
        self.failed_again = False
        """True once a second probe of ours has failed."""
        self.declaration_heard = False
        """See `hear_declaration`."""
        self.ask_ns = now_ns
        """When to probe the suspect again while there are too few witnesses."""

    @property
    def witnesses(self) -> tuple[GatewayName, ...]:
        """The members that have testified, earliest first."""
        return tuple(self._testimonies)

    @property
    def testimonies(self) -> tuple[SuspicionConfirmation, ...]:
        """The testimonies, in the order of `witnesses`."""
        return tuple(self._testimonies.values())

    def wants(self, witness: GatewayName) -> bool:
        """Return False if this witness is already counted, or if there are enough witnesses."""
        return witness not in self._testimonies and len(self._testimonies) <= self._settings.confirmations

    def confirm(self, testimony: SuspicionConfirmation, *, now_ns: int) -> bool:
        """Add a testimony. Return False if it is a duplicate or there are enough."""
        if not self.wants(testimony.witness):
            return False
        self._testimonies[testimony.witness] = testimony
        self._give_grace(now_ns)
        return True

    def hear_declaration(self, *, now_ns: int) -> None:
        """Record a credible declaration from another member, which reduces the timeout to the minimum."""
        if not self.declaration_heard:
            self.declaration_heard = True
            self._give_grace(now_ns)

    def _give_grace(self, now_ns: int) -> None:
        """If an overdue suspicion is only now confirmed, give the suspect the minimum timeout from now."""
        overdue_ns = self.started_ns + self._postponed_ns + self._settings.suspicion_max_ns
        if self._settings.second_look and now_ns > overdue_ns:
            self._grace_ns = now_ns + self._settings.suspicion_min_ns

    def disregard(self, witness: GatewayName) -> None:
        """Withdraw a witness's testimony, unless it is the only one."""
        if len(self._testimonies) > 1:
            self._testimonies.pop(witness, None)

    def ask_again(self, now_ns: int) -> None:
        """Schedule the next probe of an unconfirmed suspect, with exponential backoff."""
        self.ask_ns = now_ns + (self._settings.suspicion_max_ns << self._asked)
        self._asked = min(self._asked + 1, ASK_DOUBLINGS_MAX)

    def heard_by(self, hearer: GatewayName) -> None:
        """Record as counter-evidence that the suspect answered `hearer` after the suspicion began."""
        if self._settings.second_look and len(self._hearers) <= self._settings.confirmations:
            self._hearers[hearer] = None

    def postpone(self, late_ns: int) -> None:
        """Extend the timeout by the length of a local stall, by at most `suspicion_max_ns` in total."""
        given_ns = min(late_ns, self._settings.suspicion_max_ns - self._postponed_ns)
        self._postponed_ns += given_ns

    def deadline_ns(self, *, others: int, patient: bool = False, confirmed: bool = False) -> int:
        """Return when the suspicion times out.

        Args:
            others: the number of live members that are not suspected, including ourselves.
            patient: do not let confirmations shorten the timeout.
            confirmed: there is evidence that stands in for the confirmations.
        """
        timeout_ns = self._settings.suspicion_min_ns if confirmed else self._timeout_ns(others)
        if patient:
            timeout_ns = max(timeout_ns, self._settings.suspicion_max_ns)
        return max(self.started_ns + self._postponed_ns + timeout_ns, self._grace_ns)

    def _timeout_ns(self, others: int) -> int:
        minimum_ns, maximum_ns = self._settings.suspicion_min_ns, self._settings.suspicion_max_ns
        if self.declaration_heard:
            # A false declaration can shorten the timeout no further than confirmations can.
            return minimum_ns
        balance = len(self._testimonies) - 1 - len(self._hearers)
        if balance < 0:
            # The extension is bounded, because a suspect that answers but never refutes is not working.
            return 2 * maximum_ns
        # Expect no more confirmations than there are members to give them, but at least one.
        wanted = max(1, min(self._settings.confirmations, others - 1))
        if balance >= wanted:
            return minimum_ns
        return maximum_ns - int((maximum_ns - minimum_ns) * log(balance + 1) / log(wanted + 1))


OUTDATED_MAX = 64
"""The heap is rebuilt when its stale entries exceed the number of suspects by this many."""


class DeclarationQueue:
    """A priority queue of suspects, ordered by the time of their next check."""

    def __init__(self) -> None:
        self._looks: dict[GatewayName, int] = {}
        self._heap: list[tuple[int, GatewayName]] = []

    def __len__(self) -> int:
        return len(self._looks)

    def look(self, name: GatewayName, *, at_ns: int) -> None:
        """Schedule the check of a suspect, replacing any earlier schedule."""
        if self._looks.get(name) == at_ns:
            return
        self._looks[name] = at_ns
        heappush(self._heap, (at_ns, name))
        if len(self._heap) > 2 * len(self._looks) + OUTDATED_MAX:
            self._heap = [(look_ns, other) for other, look_ns in self._looks.items()]
            heapify(self._heap)

    def discard(self, name: GatewayName) -> None:
        self._looks.pop(name, None)

    def next_deadline_ns(self) -> int | None:
        """Return the time of the next check, or None if no member is suspected."""
        while self._heap and not self._holds(self._heap[0]):
            heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def due(self, *, now_ns: int) -> list[GatewayName]:
        """Remove and return the suspects that are due, earliest first. The caller must reschedule them."""
        names = []
        while self._heap and self._heap[0][0] <= now_ns:
            look = heappop(self._heap)
            if self._holds(look):
                del self._looks[look[1]]
                names.append(look[1])
        return names

    def _holds(self, look: tuple[int, GatewayName]) -> bool:
        return self._looks.get(look[1]) == look[0]


MEMORY_NS = 1_000_000_000
"""The window over which lag is averaged, so that the effect of a single stall fades quickly."""


class LocalHealth(msgspec.Struct, kw_only=True):
    """Lifeguard's local health score, and the daemon's average lag.

    A score of 0 is healthy. Late timers, accusations that we have to refute, and silent relays raise it.
    """

    score_max: int
    score: int = 0
    worsened: bool = False
    """True if the score was raised in this protocol period."""
    late_allowed_ns: int = 0
    """The lag that is normal on a busy host. All timeouts already allow for it."""
    late_ns: int = 0
    """The moving average of the lag."""
    looked_ns: int | None = None
    patience_ns: int = 0
    """The lag beyond `late_allowed_ns`. It is added to timeouts and to the intervals of periodic work."""

    @property
    def multiplier(self) -> int:
        """The factor by which probe timeouts are stretched."""
        return 1 + self.score

    def late(self, late_ns: int, *, now_ns: int) -> None:
        """Record how late a tick was handled, which may be 0.

        A sample is capped at MEMORY_NS. Otherwise a host that stalled for an hour would add an hour to every
        timeout that starts afterwards.
        """
        since_ns = 0 if self.looked_ns is None else min(now_ns - self.looked_ns, MEMORY_NS)
        # mark: stall-bounded-for-streams
        self.late_ns += (min(late_ns, MEMORY_NS) - self.late_ns) * since_ns // MEMORY_NS
        self.looked_ns = now_ns
        self.patience_ns = max(0, self.late_ns - self.late_allowed_ns)

    def worsen(self) -> None:
        self.score = min(self.score + 1, self.score_max)
        self.worsened = True

    def end_round(self) -> None:
        """End a protocol period, and lower the score if nothing raised it."""
        if not self.worsened:
            self.score = max(self.score - 1, 0)
        self.worsened = False


LOST_MAX = 60
"""Cap on the number of simultaneous suspects that lengthen the wait of a lone survivor."""


class Hearing:
    """Tracks when a live member was last heard, and postpones declarations while none is."""

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._silence_max_ns = min(settings.suspicion_min_ns, settings.probe_interval_ns)
        self._heard_ns = NEVER_NS
        self.wait_until_ns = NEVER_NS

    def works(self, *, now_ns: int) -> bool:
        """Return True if a live member was heard recently."""
        return not self._settings.second_look or now_ns - self._heard_ns <= self._silence_max_ns

    def lone_ns(self, *, lost: int) -> int:
        """Return when, after continued silence, we may conclude that all `lost` suspects are really dead."""
        if not self._settings.second_look:
            return NEVER_NS
        return self._heard_ns + min(lost, LOST_MAX) * self._settings.suspicion_max_ns

    def heard(self, *, now_ns: int) -> None:
        """Record a packet from a live member."""
        if now_ns < self.wait_until_ns and not self.works(now_ns=now_ns):
            # Wait a little longer: a suspect's answer may be among the packets that are still unread.
            self.wait_until_ns = now_ns + self._settings.ack_wait_min_ns
        self._heard_ns = now_ns

    def wait(self, *, now_ns: int) -> None:
        """Postpone declarations while we ping other members to test whether we can receive."""
        self.wait_until_ns = now_ns + self._settings.ack_wait_initial_ns


RETURN_PENALTY = 1_000
"""The penalty for failing and returning. RFC 2439 uses 1,000 for a withdrawn route."""
REFUTATION_PENALTY = 500
"""The penalty for a refuted suspicion. RFC 2439 uses half the penalty for a changed route."""


class _History(msgspec.Struct, kw_only=True):
    penalty: float = 0.0
    """The value at `at_ns`."""
    at_ns: int = 0
    suppressed: bool = False


class FlapDamping:
    """Decaying penalties by name, as in RFC 2439. Beyond `members_max` names, the lowest is dropped."""

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._ceiling = settings.flap_reuse_penalty * 2.0 ** (
            settings.flap_suppress_max_ns / settings.flap_half_life_ns
        )
        self._histories: dict[GatewayName, _History] = {}

    def __len__(self) -> int:
        return len(self._histories)

    def penalise(self, name: GatewayName, penalty: int, *, now_ns: int) -> bool:
        """Add a penalty. Return True if it makes the name suppressed."""
        history = self._histories.get(name)
        if history is None:
            self._make_room(now_ns)
            history = self._histories[name] = _History(at_ns=now_ns)
        history.penalty = min(self._decayed(history, now_ns) + penalty, self._ceiling)
        history.at_ns = now_ns
        if history.suppressed or history.penalty < self._settings.flap_suppress_penalty:
            return False
        history.suppressed = True
        return True

    def suppressed(self, name: GatewayName) -> bool:
        """Return True from when the penalty reaches the threshold until `release` returns the name."""
        history = self._histories.get(name)
        return history is not None and history.suppressed

    def penalty(self, name: GatewayName, *, now_ns: int) -> float:
        history = self._histories.get(name)
        return 0.0 if history is None else self._decayed(history, now_ns)

    def release(self, *, now_ns: int) -> tuple[GatewayName, ...]:
        """Return the names that are no longer suppressed, and forget negligible penalties."""
        released = []
        for name, history in tuple(self._histories.items()):
            penalty = self._decayed(history, now_ns)
            if history.suppressed and penalty < self._settings.flap_reuse_penalty:
                history.suppressed = False
                released.append(name)
            # RFC 2439, section 4.2: forget a penalty below half of the reuse threshold.
            if penalty < self._settings.flap_reuse_penalty / 2:
                del self._histories[name]
        return tuple(released)

    def forget(self, name: GatewayName) -> None:
        self._histories.pop(name, None)

    def _decayed(self, history: _History, now_ns: int) -> float:
        age = max(0, now_ns - history.at_ns) / self._settings.flap_half_life_ns
        return history.penalty * float(2.0**-age)

    def _make_room(self, now_ns: int) -> None:
        if len(self._histories) >= self._settings.members_max:
            least = min(self._histories, key=lambda name: self._decayed(self._histories[name], now_ns))
            del self._histories[least]


class Flapping:
    """Applies flap damping to members and to witnesses, and reports when members start or stop flapping."""

    def __init__(self, settings: SwimSettings, events: list[Event]) -> None:
        """Start without penalties. MemberFlapping and MemberSteady are appended to `events`."""
        self._events = events
        self._flaps = FlapDamping(settings)
        self._false_alarms = FlapDamping(settings)
        """Penalties by witness, for suspicions that were refuted without ever being confirmed."""

    def flaps(self, name: GatewayName) -> bool:
        """Return True while a member counts as flapping."""
        return self._flaps.suppressed(name)

    def cries_wolf(self, witness: GatewayName) -> bool:
        """Return True while this witness has raised too many false alarms to start a suspicion alone."""
        return self._false_alarms.suppressed(witness)

    def forget(self, name: GatewayName) -> None:
        """Discard the penalties of an expelled member."""
        self._flaps.forget(name)
        self._false_alarms.forget(name)

    def note(
        self, changes: Sequence[Event], *, returned: bool, suspicion: Suspicion | None, now_ns: int
    ) -> None:
        """Assign penalties for the events that one update caused.

        Args:
            returned: the member was recorded as failed before the update.
            suspicion: the member's suspicion before the update.
        """
        for event in changes:
            if isinstance(event, MemberJoined) and returned:
                penalty = RETURN_PENALTY
            elif isinstance(event, MemberRefuted) and suspicion is not None:
                [witness, *others] = suspicion.witnesses
                if not others:
                    self._false_alarms.penalise(witness, REFUTATION_PENALTY, now_ns=now_ns)
                    continue
                penalty = REFUTATION_PENALTY
            else:
                continue
            if self._flaps.penalise(event.name, penalty, now_ns=now_ns):
                self._events.append(MemberFlapping(name=event.name))

    def release(self, *, now_ns: int) -> list[GatewayName]:
        """Release decayed penalties, and return the members that have stopped flapping."""
        self._false_alarms.release(now_ns=now_ns)
        steady = list(self._flaps.release(now_ns=now_ns))
        self._events += [MemberSteady(name=name) for name in steady]
        return steady
