"""The base classes of the checkers."""

from dataclasses import dataclass

from sim.engine.observations import Observation
from sim.engine.virtual_clock import SECOND_NS
from sim.world.cluster import Cluster


class Violation(Exception):  # noqa: N818 - the usual term in model checking
    """A checked property does not hold.

    Attributes:
        checker: the name of the checker that found it.
    """

    def __init__(self, checker: str, at_ns: int, text: str) -> None:
        super().__init__(f"{checker} at {(at_ns - SECOND_NS) / SECOND_NS:.3f} s: {text}")
        self.checker = checker


@dataclass(frozen=True, slots=True, kw_only=True)
class Patience:
    """A scenario's time limits for the liveness properties, counted from the last fault."""

    served_again_ns: int = 4 * SECOND_NS
    """Until a dead gateway's client is served again, if any running gateway can serve it."""
    settled_ns: int = 8 * SECOND_NS
    """Until each client has one owner and no surplus copies."""
    may_lose_clients: bool = False
    """True if an owner and its replicas may all die before the record is copied again."""


class Checker:
    """Checks one property, and raises Violation as soon as it fails."""

    observes: tuple[type[Observation], ...] = ()
    """The observation types that `observe` receives."""

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        self.cluster = cluster
        self.patience = patience

    def observe(self, observation: Observation) -> None:
        """Check one observation."""

    def sample(self) -> None:
        """Check the cluster's state. Called every 100 ms."""

    def settle(self) -> None:
        """Check the final state, after all faults are repaired and all time limits have passed.

        The runner also calls this earlier, and then takes a Violation to mean "not settled yet".
        """

    @property
    def now_ns(self) -> int:
        return self.cluster.clock.now_ns

    def violated(self, text: str) -> Violation:
        return Violation(type(self).__name__, self.now_ns, text)

    def object_for(self, client: str, text: str) -> None:
        """Raise Violation for an outage, needless move or lost record, unless a known cause explains it.

        Nothing excuses any other violation, such as clear text or a reused number.
        """
        if not self.cluster.is_excused(client, type(self).__name__):
            raise self.violated(text)

    def undisturbed_for(self, duration_ns: int) -> bool:
        """Return whether no fault was injected or repaired for that long."""
        return self.now_ns - self.cluster.disturbed_ns >= duration_ns


class RestChecker(Checker):
    """Checks a property of a settled mesh that a switchover may break briefly at any time."""

    moving_ns: int
    """How long the property may be broken."""

    def __init__(self, cluster: Cluster, patience: Patience) -> None:
        super().__init__(cluster, patience)
        self._kept_ns = cluster.clock.now_ns
        """When the property last held, or was not required to."""

    def check(self) -> None:
        """Raise Violation if the property does not hold now."""
        raise NotImplementedError

    def sample(self) -> None:
        if self.undisturbed_for(self.patience.settled_ns) and not self.cluster.network.cuts:
            try:
                self.check()
            except Violation:
                if self.now_ns - self._kept_ns > self.moving_ns:
                    raise
                return
        self._kept_ns = self.now_ns

    def settle(self) -> None:
        self.check()
