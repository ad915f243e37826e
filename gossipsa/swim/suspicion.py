"""How long a silence has to last before it is a death.

A suspicion (`Suspicion`) says who holds it, who contradicts it, and when its timeout ends. The timeout
shrinks with independent confirmations from the maximum to the minimum, logarithmically (Lifeguard, arXiv
1707.00788 section IV.B). Counter-evidence takes confirmations back. A suspicion that nobody confirms becomes
no verdict: others are asked, at growing intervals.

We wait longer for others if it may be our own fault: `LocalHealth` is Lifeguard's local health multiplier,
and how late we are; `Hearing` knows whether we hear anybody at all. And we wait longer for members that flap,
`Flapping`.
"""

from __future__ import annotations

from collections.abc import Sequence
from heapq import heapify, heappop, heappush
from math import log

import msgspec

from gossipsa.identifiers import GatewayName
from gossipsa.swim.messages import Testimony
from gossipsa.swim.outputs import Event, MemberFlapping, MemberJoined, MemberRefuted, MemberSteady
from gossipsa.swim.settings import NEVER_NS, SwimSettings

ASK_DOUBLINGS_MAX = 4
"""How often the interval at which others are asked is doubled."""


class Suspicion:
    """The suspicion of one incarnation of one member, as one observer sees it."""

    __slots__ = (
        "_asked",
        "_grace_ns",
        "_hearers",
        "_postponed_ns",
        "_settings",
        "_testimonies",
        "ask_ns",
        "contradicted",
        "started_ns",
        "verdict_heard",
    )

    def __init__(self, *, testimony: Testimony, now_ns: int, settings: SwimSettings) -> None:
        self._settings = settings
        self._testimonies = {testimony.witness: testimony}
        self._asked = 0
        self._grace_ns = now_ns
        self._hearers: dict[GatewayName, None] = {}
        self._postponed_ns = 0
        self.started_ns = now_ns
        self.contradicted = False
        """True once the witnesses were told that the suspect answered us."""
        self.verdict_heard = False
        """See `hear_verdict`."""
        self.ask_ns = now_ns
        """When others are asked next, as long as there is one witness only."""

    @property
    def witnesses(self) -> tuple[GatewayName, ...]:
        """Who suspects, first hand, the first one first."""
        return tuple(self._testimonies)

    @property
    def testimonies(self) -> tuple[Testimony, ...]:
        """What they signed, in the same order."""
        return tuple(self._testimonies.values())

    def wants(self, witness: GatewayName) -> bool:
        """False if this witness was counted already, or enough are known."""
        return witness not in self._testimonies and len(self._testimonies) <= self._settings.confirmations

    def confirm(self, testimony: Testimony, *, now_ns: int) -> bool:
        """Count a witness; False if it is not wanted."""
        if not self.wants(testimony.witness):
            return False
        self._testimonies[testimony.witness] = testimony
        self._give_grace(now_ns)
        return True

    def hear_verdict(self, *, now_ns: int) -> None:
        """Another member passed the verdict, and we have no reason to doubt it."""
        if not self.verdict_heard:
            self.verdict_heard = True
            self._give_grace(now_ns)

    def _give_grace(self, now_ns: int) -> None:
        """An old suspicion that somebody shares only now: the suspect gets its time from now on."""
        overdue_ns = self.started_ns + self._postponed_ns + self._settings.suspicion_max_ns
        if self._settings.second_look and now_ns > overdue_ns:
            self._grace_ns = now_ns + self._settings.suspicion_min_ns

    def disregard(self, witness: GatewayName) -> None:
        """It can bear witness no more; the last one stays, since there is a suspicion."""
        if len(self._testimonies) > 1:
            self._testimonies.pop(witness, None)

    def ask_again(self, now_ns: int) -> None:
        """Others are being asked; not again before a while."""
        self.ask_ns = now_ns + (self._settings.suspicion_max_ns << self._asked)
        self._asked = min(self._asked + 1, ASK_DOUBLINGS_MAX)

    def heard_by(self, hearer: GatewayName) -> None:
        """Count somebody whom the suspect answered after the suspicion arose."""
        if self._settings.second_look and len(self._hearers) <= self._settings.confirmations:
            self._hearers[hearer] = None

    def postpone(self, late_ns: int) -> None:
        """Give back the time during which we ourselves were stalled, up to one maximal timeout in all."""
        given_ns = min(late_ns, self._settings.suspicion_max_ns - self._postponed_ns)
        self._postponed_ns += given_ns

    def deadline_ns(self, *, others: int, patient: bool = False) -> int:
        """When the verdict falls, if it is to fall.

        Args:
            others: live members that are not suspected themselves, ourselves included, the suspect not.
            patient: confirmations do not shorten the wait.
        """
        timeout_ns = self._timeout_ns(others)
        if patient:
            timeout_ns = max(timeout_ns, self._settings.suspicion_max_ns)
        return max(self.started_ns + self._postponed_ns + timeout_ns, self._grace_ns)

    def _timeout_ns(self, others: int) -> int:
        minimum_ns, maximum_ns = self._settings.suspicion_min_ns, self._settings.suspicion_max_ns
        if self.verdict_heard:
            # Who lies about a verdict can take no more of the suspect's time than witnesses can.
            return minimum_ns
        balance = len(self._testimonies) - 1 - len(self._hearers)
        if balance < 0:
            # Bounded: a suspect that answers but never refutes is no working member.
            return 2 * maximum_ns
        # Nobody waits for more confirmations than there are members to give them, but one is always needed.
        wanted = max(1, min(self._settings.confirmations, others - 1))
        if balance >= wanted:
            return minimum_ns
        return maximum_ns - int((maximum_ns - minimum_ns) * log(balance + 1) / log(wanted + 1))


OUTDATED_MAX = 64
"""Times that hold no more and are still in the heap, beyond as many as there are suspects."""


class VerdictQueue:
    """Suspects by the time at which they are looked at next."""

    def __init__(self) -> None:
        self._looks: dict[GatewayName, int] = {}
        self._heap: list[tuple[int, GatewayName]] = []

    def __len__(self) -> int:
        return len(self._looks)

    def look(self, name: GatewayName, *, at_ns: int) -> None:
        """Look at this one then, and not when it was to be looked at before."""
        if self._looks.get(name) == at_ns:
            return
        self._looks[name] = at_ns
        heappush(self._heap, (at_ns, name))
        if len(self._heap) > 2 * len(self._looks) + OUTDATED_MAX:
            self._heap = [(look_ns, other) for other, look_ns in self._looks.items()]
            heapify(self._heap)

    def discard(self, name: GatewayName) -> None:
        """It is suspected no more."""
        self._looks.pop(name, None)

    def next_deadline_ns(self) -> int | None:
        """None if nobody is suspected."""
        while self._heap and not self._holds(self._heap[0]):
            heappop(self._heap)
        return self._heap[0][0] if self._heap else None

    def due(self, *, now_ns: int) -> list[GatewayName]:
        """Those to be looked at now, the one whose time came first at first; each has to get another time."""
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
"""Over so long our lateness is averaged: a single stall is none of the others' fault, and soon over."""


class LocalHealth(msgspec.Struct, kw_only=True):
    """0 is healthy. Late timers, refutations of our own death, and relays that stay silent worsen it."""

    score_max: int
    score: int = 0
    worsened: bool = False
    """Since the round of probes began."""
    late_allowed_ns: int = 0
    """So late is every busy host: all waits allow for that."""
    late_ns: int = 0
    """How late we are lately, on average."""
    looked_ns: int | None = None
    patience_ns: int = 0
    """How much longer than usual we wait for others, and between things that can wait."""

    @property
    def multiplier(self) -> int:
        """Factor for the patience of our probes."""
        return 1 + self.score

    def late(self, late_ns: int, *, now_ns: int) -> None:
        """What was due had to wait so long for us, or not at all.

        A host that stood still for an hour is no hour more patient: whatever began then would wait for that.
        """
        since_ns = 0 if self.looked_ns is None else min(now_ns - self.looked_ns, MEMORY_NS)
        self.late_ns += (min(late_ns, MEMORY_NS) - self.late_ns) * since_ns // MEMORY_NS
        self.looked_ns = now_ns
        self.patience_ns = max(0, self.late_ns - self.late_allowed_ns)

    def worsen(self) -> None:
        self.score = min(self.score + 1, self.score_max)
        self.worsened = True

    def end_round(self) -> None:
        """A round in which nothing made it worse makes it better."""
        if not self.worsened:
            self.score = max(self.score - 1, 0)
        self.worsened = False


LOST_MAX = 60
"""Members lost at once for each of which a lone survivor waits longer."""


class Hearing:
    """When we heard a live member last, and until when verdicts wait because we heard none."""

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._silence_max_ns = min(settings.suspicion_min_ns, settings.probe_interval_ns)
        self._heard_ns = NEVER_NS
        self.wait_until_ns = NEVER_NS

    def works(self, *, now_ns: int) -> bool:
        """True if somebody was heard just now."""
        return not self._settings.second_look or now_ns - self._heard_ns <= self._silence_max_ns

    def lone_ns(self, *, lost: int) -> int:
        """When we may take ourselves for the lone survivor of so many, if nobody is heard until then."""
        if not self._settings.second_look:
            return NEVER_NS
        return self._heard_ns + min(lost, LOST_MAX) * self._settings.suspicion_max_ns

    def heard(self, *, now_ns: int) -> None:
        """A packet of a live member was taken in."""
        if now_ns < self.wait_until_ns and not self.works(now_ns=now_ns):
            # What else waits to be read may be the answer of a suspect.
            self.wait_until_ns = now_ns + self._settings.ack_wait_min_ns
        self._heard_ns = now_ns

    def wait(self, *, now_ns: int) -> None:
        """Verdicts are due, and we hear nobody: ask, and look again later."""
        self.wait_until_ns = now_ns + self._settings.ack_wait_initial_ns


RETURN_PENALTY = 1_000
"""For failing and returning; RFC 2439 takes 1,000 for a withdrawn route."""
REFUTATION_PENALTY = 500
"""For a suspicion that was refuted; RFC 2439 takes half for a change."""


class _History(msgspec.Struct, kw_only=True):
    penalty: float = 0.0
    """As it stood at `at_ns`."""
    at_ns: int = 0
    suppressed: bool = False


class FlapDamping:
    """Penalties by name. Of more names than there may be members the one with the least is forgotten."""

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._ceiling = settings.flap_reuse_penalty * 2.0 ** (
            settings.flap_suppress_max_ns / settings.flap_half_life_ns
        )
        self._histories: dict[GatewayName, _History] = {}

    def __len__(self) -> int:
        return len(self._histories)

    def penalise(self, name: GatewayName, penalty: int, *, now_ns: int) -> bool:
        """Count a flap; True if it is what makes the name suppressed."""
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
        """True from the flap that was too much until `release` names it."""
        history = self._histories.get(name)
        return history is not None and history.suppressed

    def penalty(self, name: GatewayName, *, now_ns: int) -> float:
        history = self._histories.get(name)
        return 0.0 if history is None else self._decayed(history, now_ns)

    def release(self, *, now_ns: int) -> tuple[GatewayName, ...]:
        """Names that have calmed down since the last call; those without a penalty worth it are forgotten."""
        released = []
        for name, history in tuple(self._histories.items()):
            penalty = self._decayed(history, now_ns)
            if history.suppressed and penalty < self._settings.flap_reuse_penalty:
                history.suppressed = False
                released.append(name)
            # RFC 2439 section 4.2: half of the reuse threshold is not worth remembering.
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
    """Keeps the penalties of members and of witnesses, and reports who flaps and who is steady again."""

    def __init__(self, settings: SwimSettings, events: list[Event]) -> None:
        """Args:
        events: what is to be reported is added to it.
        """
        self._events = events
        self._flaps = FlapDamping(settings)
        self._false_alarms = FlapDamping(settings)
        """By witness: suspicions that nobody shared, and that were refuted."""

    def flaps(self, name: GatewayName) -> bool:
        """True while a member is to be treated with patience."""
        return self._flaps.suppressed(name)

    def cries_wolf(self, witness: GatewayName) -> bool:
        """True while the word of this witness alone does not count."""
        return self._false_alarms.suppressed(witness)

    def forget(self, name: GatewayName) -> None:
        """It is no member any more."""
        self._flaps.forget(name)
        self._false_alarms.forget(name)

    def note(
        self, changes: Sequence[Event], *, returned: bool, suspicion: Suspicion | None, now_ns: int
    ) -> None:
        """The table changed because of one claim.

        Args:
            returned: the member was taken for failed before.
            suspicion: under which it was before.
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
        """Penalties fade.

        Returns:
            Members that are steady again.
        """
        self._false_alarms.release(now_ns=now_ns)
        steady = list(self._flaps.release(now_ns=now_ns))
        self._events += [MemberSteady(name=name) for name in steady]
        return steady
