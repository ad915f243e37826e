"""`Task`: the running part of a feature. `Daemon` is what it may use."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, field
from typing import Any, NamedTuple

import trio

from gossipsa.backends.ike_daemon import IkeDaemon, IkeDaemonEvent
from gossipsa.backends.kernel.backend import IkeDatagram, Kernel
from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.effects import (
    Effect,
    HeardFromGateway,
    Report,
)
from gossipsa.core.model.inputs import FaultsFound, Input, TrackResults
from gossipsa.core.model.questions import AnswerGateway, AskGateway, Question
from gossipsa.daemon.admin.mesh_questions import MeshAnswer
from gossipsa.daemon.admin.request import RequestHandler, StreamHandler
from gossipsa.daemon.clients.counters import Traffic
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.clients.session_clock import SessionClock
from gossipsa.daemon.config import Configuration
from gossipsa.findings import Finding
from gossipsa.identifiers import ClientId, GatewayName, IpAddress
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.status import GatewayStatus, Rehearsal

type EffectHandler = Callable[[Any], None]
"""Takes an effect of the type for which it is listed."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Daemon:
    """What the daemon offers to a task. Until the task starts, it may call only `configuration`."""

    configuration: Callable[[], Configuration]
    """Returns the configuration in effect, which a reload replaces."""
    next_reload: Callable[[], Awaitable[None]]
    inspection: Inspection
    """Read access to the core."""
    tell: Callable[[Input], Awaitable[None]]
    """Passes an input to the core; may block. `SayToGateway` sends a message to another gateway."""
    report: Callable[[Report], None]
    """Logs and counts one of `Feature.events`."""
    owned: OwnedClients
    session_clock: SessionClock
    kernel: Kernel
    ike: IkeDaemon
    status: Callable[[], GatewayStatus]
    """Returns this gateway's status, without clients."""
    rehearse: Callable[[GatewayName], Awaitable[Rehearsal]]
    ask_mesh: Callable[[str, str], Awaitable[MeshAnswer]]
    """Puts a query, by topic and subject, to all gateways."""
    is_moving_clients: Callable[[], bool]
    waiting_effects: Callable[[], int]
    """Returns how many changes of clients wait for the kernel or the IKE daemon."""
    silence: Callable[[Sequence[IkeSpis], float], Awaitable[None]]
    """Drops all messages of these IKE_SAs for so many seconds, or until the next call."""
    resources: ExitStack
    """Closed when the daemon stops."""
    findings: Callable[[], tuple[Finding, ...]]
    """Returns the results of this gateway's last check of itself."""
    examine: Callable[[], None]
    """Asks for another such check soon, because clients may have lost their traffic."""
    note_change: Callable[[], None]
    """Asks for another such check, because the IKE daemon's configuration has changed."""
    accused: Callable[[], frozenset[GatewayName]]
    """Returns the gateways that have dropped the packets of other gateways' drills."""
    missing_gateways: Callable[[], Mapping[GatewayName, tuple[IpAddress, ...]]]
    """Returns the gateways of the mesh that are not live, with the addresses of their IKE daemons."""
    note_removal: Callable[[GatewayName], None]
    """Takes a gateway that leaves the mesh for good off the list of missing ones."""
    is_being_removed: Callable[[], bool]
    """Returns True once the operator has made this gateway leave the mesh, rather than stopped its daemon."""
    note_unrepaired: Callable[[str, str], None]
    """Tells the health summary why a kind of object is missing from the host; with "", that it is back."""
    _tracked: dict[str, TrackResults] = field(default_factory=dict)

    async def track(self, feature: str, results: TrackResults) -> None:
        """Replace the results of one feature's checks, whose failure drains the gateway. May block."""
        self._tracked[feature] = results
        merged = (result for each in self._tracked.values() for result in each.results)
        await self.tell(TrackResults(results=tuple(merged)))


class Topic(NamedTuple):
    """The messages that one feature exchanges with itself on other gateways."""

    name: str | None = None
    """The `topic` of its requests."""
    numbers: range = range(0)
    """The numbers of its requests, if it expects answers: an answer has only that number on the wire.
    Operators' queries count from 1."""
    tagged: tuple[type[Question], ...] = ()
    """Released messages with a tag of their own."""

    def includes(self, message: Question) -> bool:
        if isinstance(message, AskGateway):
            return message.topic == self.name
        if isinstance(message, AnswerGateway):
            return message.number in self.numbers
        return isinstance(message, self.tagged)


class Task:
    """A subclass fills the tables in its constructor, and overrides the methods that it needs.

    Handlers and methods that are not `async` must not block.

    Attributes:
        effects: the effects of the core that it performs. Several tasks may list the same one.
        events: the events that it observes, by name.
        topics: its messages from other gateways.
        hears_clients: sees the IKE messages that the core gets.
        hears_traffic: sees each reading of the ESP counters.
        requests, streams: a handler for each of `Feature.operations`.
    """

    def __init__(self) -> None:
        self.effects: dict[type[Effect], EffectHandler] = {}
        self.events: dict[str, Callable[[Report], None]] = {}
        self.topics: dict[Topic, Callable[[HeardFromGateway], object]] = {}
        self.requests: dict[str, RequestHandler] = {}
        self.hears_clients: Callable[[IkeDatagram], None] | None = None
        self.hears_traffic: Callable[[list[Traffic]], None] | None = None
        self.streams: dict[str, StreamHandler] = {}

    async def prepare(self, nursery: trio.Nursery) -> None:
        """Do what must be done before the core runs. `Daemon.tell` may block until then."""

    async def start(self, nursery: trio.Nursery) -> None:
        """Start working in `nursery`. The core has started, and the IKE daemon is not followed yet."""

    async def before_stop(self) -> None:
        """Send what other gateways must still learn. This delays the daemon's stop."""

    async def finish(self) -> None:
        """Save what the next instance needs. The nursery is cancelled afterwards."""

    def stop_obstacle(self) -> str:
        """Return why a stop would not drain this gateway, if the task knows a reason."""
        return ""

    def reloaded(self) -> None:
        """The operator has asked for a reload."""

    def follow(self, event: IkeDaemonEvent) -> None:
        """See an event of the IKE daemon on its way to the core."""

    def answered(self, answer: Input) -> None:
        """See the reconciler's answer to an effect, or several `GatheredInputs`, on the way to the core."""

    async def before_clients(self, clients: list[ClientId]) -> None:
        """Return once the traffic of these arriving clients may start. This delays their failover."""

    async def before_addresses(self, addresses: list[IpAddress]) -> None:
        """Return once these service addresses may be added. This delays their failover."""

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        """Fill in the feature's fields, from which `Feature.reasons` and `Feature.metrics` follow."""
        return status

    def add_faults(self, faults: FaultsFound) -> FaultsFound:
        """Fill in the faults that this gateway publishes in its membership entry."""
        return faults

    def counts(self) -> Mapping[str, int]:
        """The values of `Feature.counters`."""
        return {}


type OpenTask = Callable[[Daemon], Task]
