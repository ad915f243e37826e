"""What a member does by the clock: probes, verdicts, calls, comparisons; and what it does after a stall."""

from __future__ import annotations

from gossipsa.swim.findings import Findings
from gossipsa.swim.flapping import Flapping
from gossipsa.swim.health import LocalHealth
from gossipsa.swim.membership import Membership
from gossipsa.swim.messages import MemberState
from gossipsa.swim.outbox import Outbox
from gossipsa.swim.outputs import Event, Stalled
from gossipsa.swim.probe import Prober
from gossipsa.swim.probing import Probing
from gossipsa.swim.reachability import Reachability
from gossipsa.swim.refutation import OwnClaim
from gossipsa.swim.reunion import SeedCalls
from gossipsa.swim.reunion_calls import ReunionCalls
from gossipsa.swim.ring import RandomSource
from gossipsa.swim.settings import SwimSettings
from gossipsa.swim.state_exchange import StateExchange
from gossipsa.swim.verdict_times import VerdictTimes
from gossipsa.swim.way_checks import WayChecks
from gossipsa.timers import earliest


class Rounds:
    """Gives every part its turn when it is due."""

    def __init__(
        self,
        *,
        settings: SwimSettings,
        own: OwnClaim,
        table: Membership,
        flapping: Flapping,
        verdicts: VerdictTimes,
        health: LocalHealth,
        reachability: Reachability,
        findings: Findings,
        prober: Prober,
        probing: Probing,
        ways: WayChecks,
        seeds: SeedCalls,
        calls: ReunionCalls,
        exchange: StateExchange,
        outbox: Outbox,
        events: list[Event],
        random: RandomSource,
    ) -> None:
        """Args:
        events: what is to be reported is added to it.
        """
        self._settings = settings
        self._own = own
        self._table = table
        self._flapping = flapping
        self._verdicts = verdicts
        self._health = health
        self._reachability = reachability
        self._findings = findings
        self._prober = prober
        self._probing = probing
        self._ways = ways
        self._seeds = seeds
        self._calls = calls
        self._exchange = exchange
        self._outbox = outbox
        self._events = events
        self._random = random
        self._round_ns = 0

    def begin(self, *, now_ns: int) -> None:
        """Start all beats. Members started together spread over the intervals."""
        self._round_ns = now_ns + int(self._settings.probe_interval_ns * self._random.random())
        self._exchange.begin(now_ns=now_ns)
        self._ways.begin(now_ns=now_ns)

    def next_deadline_ns(self) -> int:
        """When `step` has something to do."""
        due_ns = earliest(
            self._round_ns,
            self._exchange.next_deadline_ns(),
            self._verdicts.next_deadline_ns(),
            self._probing.next_deadline_ns(),
            self._seeds.next_deadline_ns(),
            self._calls.next_deadline_ns(),
        )
        assert due_ns is not None, "rounds never end"
        return due_ns

    def step(self, *, now_ns: int) -> None:
        """Do what is due."""
        for probe in self._probing.step(now_ns=now_ns):
            self._findings.silent(probe, now_ns=now_ns)
        self._ways.judge(now_ns=now_ns)
        self._findings.pass_verdicts(now_ns=now_ns)
        if now_ns >= self._round_ns:
            self._begin_round(now_ns)
        self._probing.probe_watched(now_ns=now_ns)
        self.call_seeds(now_ns=now_ns)
        self._calls.call_next(now_ns=now_ns)
        self._exchange.compare_in_turn(now_ns=now_ns)

    def call_seeds(self, *, now_ns: int) -> None:
        """Ask the seeds whose turn it is for their full state."""
        for seed in self._seeds.due(
            known=lambda name: self._table.get(name) is not None or self._table.expelled(name), now_ns=now_ns
        ):
            self._outbox.request_state(seed, 0, self._own.update())
            if self._seeds.is_unanswered(seed):
                self._outbox.request_state(seed, 0, self._own.update(), over_stream=True)

    def recover_from_stall(self, late_ns: int, *, now_ns: int) -> None:
        """Answers may wait unread while the deadlines passed: nobody is to blame for our own absence."""
        self._events.append(Stalled(late_ns=late_ns))
        self._health.worsen()
        self._prober.restart(now_ns=now_ns)
        self._reachability.forgive()
        for suspect in self._table.in_state(MemberState.SUSPECT):
            if suspect.suspicion is not None:
                suspect.suspicion.postpone(late_ns)

    def _begin_round(self, now_ns: int) -> None:
        self._round_ns = now_ns + self._settings.probe_interval_ns + self._health.patience_ns
        self._health.end_round()
        for name in self._flapping.release(now_ns=now_ns):
            member = self._table.get(name)
            if member is not None:
                self._verdicts.look(member)
        self._probing.probe_in_turn(now_ns=now_ns)
        self._ways.check(now_ns=now_ns)
