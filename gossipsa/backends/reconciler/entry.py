"""All that the reconciler knows of one client: the goal that the core has set, and the phase on this host."""

import math
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import NamedTuple

from gossipsa.backends.kernel.backend import IkeDatagram, KernelSa, SaId
from gossipsa.backends.kernel.buffers import Buffer
from gossipsa.backends.reconciler.numbers import KeyHistory
from gossipsa.core.model.effects import Effect, OutboundNumbers
from gossipsa.identifiers import ClientId, Epoch, IpAddress
from gossipsa.ipsec.security_association import ClientState, SaCounters

# Goals


@dataclass(frozen=True, slots=True)
class Absent:
    """The host has nothing of the client."""


@dataclass(frozen=True, slots=True)
class Staged:
    """The kernel has the client's SAs with these numbers, and outbound traffic is blocked."""

    numbers: tuple[OutboundNumbers, ...]
    is_beside: bool
    imports_first: bool = False


@dataclass(frozen=True, slots=True)
class Forwarding:
    """The armed messages were sent. Traffic flows, but the IKE daemon does not answer the client."""


@dataclass(frozen=True, slots=True)
class Serving:
    """The IKE daemon answers the client. Traffic flows, unless the core is waiting for a rekey."""

    stays_blocked: bool = False


type Goal = Absent | Staged | Forwarding | Serving

# Phases


@dataclass(slots=True)
class ImportProgress:
    """The progress of a client from the kernel into the IKE daemon."""

    restores: Epoch | None = None
    """Set if an IKE daemon had the client and has died. Its policies are still in the kernel."""
    requests: list[IkeDatagram] = field(default_factory=list)
    """The IKE requests that the IKE daemon has ignored meanwhile."""
    asked_s: float = field(default=math.inf, compare=False, kw_only=True)
    """When the first of them arrived."""
    answered: int | None = field(default=None, compare=False, kw_only=True)
    """The message ID of the last liveness check that gossipsa has answered."""
    refused_since_s: float | None = None
    is_reported: bool = False
    """True once the core knows that the import keeps failing."""
    sent: Buffer | None = field(default=None, compare=False, repr=False)
    """The messages with which this instance has installed the client."""
    goes_first: bool = field(default=False, compare=False, kw_only=True)
    """True if the installation of the peer's next connection waits for this import."""


@dataclass(frozen=True, slots=True)
class Empty:
    """Neither the kernel nor the IKE daemon has the client."""


@dataclass(frozen=True, slots=True)
class KernelOnly:
    """The kernel has the real SAs. The IKE daemon does not have the client."""

    importing: ImportProgress


@dataclass(slots=True)
class Suspended:
    """An import has blocked the client to replace its SAs."""

    importing: ImportProgress
    since_s: float
    final: dict[SaId, KernelSa] = field(default_factory=dict)
    """The real SAs that it has deleted."""
    failures: int = 0


@dataclass(frozen=True, slots=True)
class Passive:
    """The kernel has the real SAs. The IKE daemon has the client, but does not answer it."""

    imported_by: int
    """Which process of the IKE daemon, counted in restarts."""
    importing: ImportProgress | None = None
    requests: list[IkeDatagram] = field(default_factory=list, compare=False)
    """Without `importing`, the IKE requests that have arrived between the commit and the activation."""


@dataclass(frozen=True, slots=True)
class Active:
    """The IKE daemon is in charge of the client and its SAs."""

    imported_by: int | None = None
    """As in `Passive`. None if the client connected here, or was adopted."""
    requests: list[IkeDatagram] = field(default_factory=list, compare=False)
    """The client's last IKE requests. The IKE daemon ignores one with an unexpected message ID."""
    redelivered: list[IkeDatagram] = field(default_factory=list, compare=False)
    """Those that are about to be captured again. Keeping them would repeat their redelivery for good."""


@dataclass(frozen=True, slots=True)
class Unknown:
    """Any part of the client may be on the host, with real keys or decoys."""


@dataclass(frozen=True, slots=True)
class CutOff:
    """The SAs are deleted. The IKE_SA, policies and routes may remain."""

    is_final: bool
    """False if an SA may have survived or may still appear, so that the deletion must be repeated."""


Phase = Empty | KernelOnly | Suspended | Passive | Active | Unknown | CutOff


class Step(IntEnum):
    """What the loop can do for a batch of clients. `plan` says when."""

    CUT_OFF = auto()
    CLEAR = auto()
    FORWARD = auto()
    INSTALL = auto()
    RENUMBER = auto()
    CLOSE_WINDOW = auto()
    ACTIVATE = auto()
    IMPORT = auto()
    SET_MESSAGE_ID = auto()
    EXPECT_REQUEST = auto()
    REKEY = auto()
    INSPECT = auto()
    REPLACE_KEYS = auto()
    SEND = auto()
    BLOCK = auto()


class Retry(NamedTuple):
    failures: int
    due_s: float


@dataclass(slots=True)
class Order:
    """The effect that is being carried out, and what its answer will say."""

    effect: Effect
    request: Step | None = None
    """The step that carries out an effect that asks for one action, until that step has run."""
    failure: str | None = None
    counters: tuple[SaCounters, ...] = ()


@dataclass(slots=True, eq=False)
class Entry:
    """One client. At most one step works on it at a time, and no effect changes it meanwhile."""

    client: ClientId
    state: ClientState
    history: KeyHistory
    goal: Goal = field(default_factory=Absent)
    phase: Phase = field(default_factory=Empty)

    has_stale_routes: bool = False
    moves: tuple[OutboundNumbers, ...] = ()
    """The ranges to which outbound SAs have yet to move."""
    is_suspect: bool = False
    """True if the kernel may have lost one of the SAs."""
    unusable: tuple[int, ...] = ()
    """The outbound SPIs of the CHILD_SAs that carry no traffic until they are rekeyed."""
    rekey_asked_s: float = -math.inf
    """When a step last requested a rekey that the core did not order."""
    former_sas: tuple[SaId, ...] = ()
    """SAs that `state` no longer lists, and that must be deleted with the others."""
    lingering: tuple[tuple[SaId, IpAddress], ...] = ()
    """Inbound SAs that `state` no longer lists, and that the IKE daemon should delete, with their sources."""
    sent: Buffer | None = field(default=None, repr=False)
    """During a removal, the messages that have added all of the client's policies."""

    order: Order | None = None
    backlog: list[Effect] = field(default_factory=list)
    running: Step | None = None
    retries: dict[Step, Retry] = field(default_factory=dict)

    def failures(self, step: Step) -> int:
        """Return how often a step has failed in a row."""
        return self.retries[step].failures if step in self.retries else 0

    def fail_order(self, reason: str) -> None:
        """Have the current effect answered with a failure. The first reason counts."""
        if self.order is not None and self.order.failure is None:
            self.order.failure = reason

    @property
    def depends_on_block(self) -> bool:
        """True while the client's block must stay, even if it holds back a served client as well."""
        if self.running in (Step.INSTALL, Step.IMPORT, Step.RENUMBER) or self.phase == CutOff(False):
            return True
        return isinstance(self.phase, Suspended | Unknown)
