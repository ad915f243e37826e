"""`Feature`: what a feature adds to the events, admin socket, health summary, metrics and `doctor`.

Commands such as `gossipsa status` load every feature's `feature.py`. It therefore imports its task and its
`doctor` checks inside the methods that use them.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, NamedTuple

from gossipsa.daemon.declarations import EventKind, Family, Operation
from gossipsa.daemon.health.conditions import Reason
from gossipsa.findings import GatewayDigest, Outcome
from gossipsa.status import GatewayStatus
lazy from gossipsa.daemon.config import Configuration
lazy from gossipsa.daemon.doctor.charon_facts import CharonFacts
lazy from gossipsa.daemon.doctor.firewall_rules import FirewallHook
lazy from gossipsa.daemon.features.task import OpenTask


class MeshFacts(NamedTuple):
    """What `gossipsa doctor` knows about the whole mesh."""

    own: str
    """The gateway on which the command runs."""
    digests: Mapping[str, GatewayDigest]
    firewall: "Iterable[FirewallHook]"  # noqa: UP037 - the class would otherwise load the checks
    """This host's rules, as far as they could be listed."""
    status: GatewayStatus | None = None
    """The status of `own`."""


class Feature(ABC):
    """The declaration of one feature. It has no state, and overrides only what the feature needs."""

    title: ClassVar[str]
    """Its heading in the reference."""
    events: ClassVar[tuple[EventKind, ...]] = ()
    operations: ClassVar[Mapping[str, Operation]] = {}
    """Its admin requests, which `Task.requests` and `Task.streams` serve."""
    counters: ClassVar[Mapping[str, str]] = {}
    """The help text for each name in `Task.counts`."""

    @abstractmethod
    def task(self, configuration: Configuration) -> OpenTask | None:
        """Import the feature's task, and return what opens it; None if this gateway does not need it."""

    def reasons(self, statuses: Sequence[GatewayStatus]) -> Iterable[Reason]:
        """Judge the statuses of the gateways that answered. The first is that of the local gateway. No IO."""
        return ()

    def metrics(self, status: GatewayStatus) -> Iterable[Family]:
        """Derive gauges from this gateway's status, whether or not the task runs. No IO."""
        return ()

    def check_gateway(self, configuration: Configuration, charon: CharonFacts | None) -> Iterable[Outcome]:
        """Check this host for `doctor`. May block. `charon` is None if there is none that answers."""
        return ()

    def add_to_digest(self, digest: GatewayDigest, configuration: Configuration) -> GatewayDigest:
        """Add what `check_mesh` needs to know about this gateway when it runs on another."""
        return digest

    def check_mesh(self, mesh: MeshFacts) -> Iterable[Outcome]:
        """Compare the gateways for `doctor`. No IO."""
        return ()
