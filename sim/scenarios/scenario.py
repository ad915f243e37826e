"""Defines a scenario and runs it."""

import traceback
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from random import Random
from typing import IO, Any

from gossipsa.core.gateway import Gateway
from sim.checkers import CHECKERS, Checker, Patience, Violation, watch
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.judge.fates import Fate, find_fates
from sim.world.client import Client
from sim.world.cluster import Cluster, ClusterSettings, Watcher
from sim.world.driver import Driver
from sim.world.process import Core
from sim.world.shared_crypto import shared_crypto

WARM_UP_NS = 4 * SECOND_NS
"""Until all gateways have joined, and all clients are connected and replicated."""
REST_S = 8
"""How long the mesh must stay settled. Longer than any timer that could still act on a client."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Stage:
    """What a scenario's script works with."""

    cluster: Cluster
    faults: Faults
    random: Random

    def after(self, seconds: float, action: Callable[[], object]) -> None:
        """Schedule an action, in seconds after the warm-up."""

        def act() -> None:
            action()

        self.cluster.clock.at(SECOND_NS + WARM_UP_NS + int(seconds * SECOND_NS), act)

    def gateways(self) -> list[str]:
        """Return the gateways' names in a random order."""
        names = list(self.cluster.hosts)
        self.random.shuffle(names)
        return names


@dataclass(frozen=True, slots=True, kw_only=True)
class Scenario:
    """A cluster, a script of faults and the time limits for recovery."""

    name: str
    summary: str
    """A one-line description for the help text."""
    script: Callable[[Stage], None]
    """Schedules the faults, before the cluster starts."""
    duration_s: float
    """Counted from the end of the warm-up. The faults end well before."""
    cluster: ClusterSettings = field(default_factory=ClusterSettings)
    patience: Patience = field(default_factory=Patience)
    healed_s: float | None = None
    """When all faults are repaired, in seconds after the warm-up.

    From then on, the run ends once the mesh has been settled for `rest_s`. None runs the full duration.
    """
    rest_s: int = REST_S

    def unarmed(self) -> Scenario:
        """Return the variant in which only the IKE daemon installs clients."""
        return replace(self, cluster=replace(self.cluster, import_delay_max_ns=0))


@dataclass(frozen=True, slots=True, kw_only=True)
class Outcome:
    """The result of a run."""

    scenario: str
    seed: int
    cluster: Cluster
    checkers: tuple[Checker, ...]
    violation: Violation | None
    reproduction: str
    """The command that repeats this run."""
    fates: Mapping[str, Fate] = field(default_factory=dict)
    """By client. Filled in by `with_fates`."""

    @property
    def problem(self) -> str:
        """The violation or the broken clients, and the command that repeats the run. Empty if all is well."""
        broken = ", ".join(f"{name}: {fate}" for name, fate in self.fates.items() if fate.is_broken)
        found = self.violation or broken
        return f"{found}\n  again: {self.reproduction}" if found else ""


@dataclass(slots=True, kw_only=True)
class Run:
    """A scenario in progress. It stops at its first violation."""

    scenario: Scenario
    stage: Stage
    checkers: tuple[Checker, ...]
    violation: Violation | None = None

    def advance(self, until_ns: int) -> None:
        """Run until this time after the warm-up."""
        if self.violation is None:
            with self.judged():
                self.stage.cluster.clock.run_until(SECOND_NS + WARM_UP_NS + until_ns)

    def finish(self) -> Outcome:
        """Run to the end, and make the final checks."""
        cluster, seed = self.stage.cluster, self.stage.cluster.streams.seed
        if self.violation is None:
            with self.judged():
                _run_until_rest(cluster, self.checkers, self.scenario)
                for checker in self.checkers:
                    checker.settle()
        return Outcome(
            scenario=self.scenario.name,
            seed=seed,
            cluster=cluster,
            checkers=self.checkers,
            violation=self.violation,
            reproduction=(
                f"python -m sim {self.scenario.name} --seed {seed} "
                f"--gateways {cluster.settings.gateways} --clients {cluster.settings.clients}"
            ),
        )

    @contextmanager
    def judged(self) -> Iterator[None]:
        """Keep a violation or an exception of the block as the run's `violation`."""
        try:
            with shared_crypto():
                yield
        except Violation as found:
            self.violation = found
        except Exception:
            self.violation = _raised(self.stage.cluster)


def run(scenario: Scenario, seed: int, **options: Any) -> Outcome:
    """Run a scenario until it ends or a checker finds a violation. The options are those of `prepare`."""
    return prepare(scenario, seed, **options).finish()


def prepare(
    scenario: Scenario,
    seed: int,
    *,
    gateways: int | None = None,
    clients: int | None = None,
    make_core: Callable[..., Core] = Gateway,
    make_driver: Callable[..., Driver] = Driver,
    make_client: Callable[..., Client] = Client,
    make_cluster: Callable[..., Cluster] = Cluster,
    make_watchers: Sequence[Callable[[Cluster], Watcher]] = (),
    kinds_of_checker: Sequence[type[Checker]] = CHECKERS,
    copy_trace_to: IO[str] | None = None,
) -> Run:
    """Build a scenario's cluster, and schedule its start and its faults.

    Args:
        make_core, make_driver, make_client: replaced by tests that plant bugs.
        make_cluster: a subclass of `Cluster`, such as one with service addresses.
        make_watchers: observers in addition to the checkers.
    """
    settings = replace(
        scenario.cluster,
        gateways=gateways or scenario.cluster.gateways,
        clients=scenario.cluster.clients if clients is None else clients,
    )
    cluster = make_cluster(
        settings,
        seed=seed,
        make_core=make_core,
        make_driver=make_driver,
        make_client=make_client,
        copy_trace_to=copy_trace_to,
    )
    checkers = watch(cluster, scenario.patience, kinds_of_checker)
    cluster.watchers[:0] = [make_watcher(cluster) for make_watcher in make_watchers]
    stage = Stage(cluster=cluster, faults=Faults(cluster), random=cluster.streams.stream("script"))
    scenario.script(stage)
    cluster.start()
    return Run(scenario=scenario, stage=stage, checkers=checkers)


def with_fates(outcome: Outcome) -> Outcome:
    """Test the clients of a finished run. A run that a violation has cut short has no fates."""
    if outcome.violation is not None:
        return outcome
    outcome.cluster.stop_watching()
    try:
        with shared_crypto():
            return replace(outcome, fates=find_fates(outcome.cluster))
    except Exception:
        return replace(outcome, violation=_raised(outcome.cluster))


def _raised(cluster: Cluster) -> Violation:
    """Describe the current exception. The core must handle any input, so that counts as a violation."""
    return Violation("NothingRaises", cluster.clock.now_ns, traceback.format_exc(limit=-3))


def _run_until_rest(cluster: Cluster, checkers: Sequence[Checker], scenario: Scenario) -> None:
    ends_ns = SECOND_NS + WARM_UP_NS + int(scenario.duration_s * SECOND_NS)
    if scenario.healed_s is not None:
        cluster.clock.run_until(SECOND_NS + WARM_UP_NS + int(scenario.healed_s * SECOND_NS))
        seconds_at_rest = 0
        while seconds_at_rest < scenario.rest_s and cluster.clock.now_ns + SECOND_NS < ends_ns:
            cluster.run_for(SECOND_NS)
            seconds_at_rest = seconds_at_rest + 1 if _is_at_rest(checkers) else 0
        if seconds_at_rest == scenario.rest_s:
            return
    cluster.run_for(ends_ns - cluster.clock.now_ns)


def _is_at_rest(checkers: Sequence[Checker]) -> bool:
    try:
        for checker in checkers:
            checker.settle()
    except Violation:
        return False
    return True
