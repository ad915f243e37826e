"""Whether the local IKE daemon runs. `InputRouter` records it here, and all other parts read it."""

from enum import Enum, auto
from typing import NamedTuple

from gossipsa.core.model.inputs import RekeyTimesListed

UNINTERRUPTIBLE = "the IKE daemon is replacing the IKE_SA, and could not resume that"
"""The reason with which a driver declines to set a message ID."""
NOT_INSTALLED = "the client is no longer installed on this gateway"
"""The reason with which it reports that neither the IKE daemon nor the kernel has a client."""
_BACKLOG_NS = 5_000_000_000


class IkeDaemonState(Enum):
    UNSEEN = auto()
    """The driver has not reported on it yet. A driver without an IKE daemon never does."""
    RUNNING = auto()
    HUNG = auto()
    """It has left a request unanswered, and may resume with the clients that it had."""
    DOWN = auto()


class IkeDaemon:
    """The state of the local IKE daemon. An unseen one is neither running nor stopped."""

    def __init__(self) -> None:
        self.state = IkeDaemonState.UNSEEN
        self.is_importing = False
        self.configured = RekeyTimesListed(seconds={})
        self._backlog_until_ns = 0

    def expect_backlog(self, now_ns: int) -> None:
        """Note that its next reports may be from the time when gossipsa was not following it."""
        self._backlog_until_ns = now_ns + _BACKLOG_NS

    def may_report_late(self, now_ns: int) -> bool:
        return now_ns < self._backlog_until_ns

    @property
    def is_running(self) -> bool:
        return self.state is IkeDaemonState.RUNNING

    @property
    def is_hung(self) -> bool:
        return self.state is IkeDaemonState.HUNG

    @property
    def is_stopped(self) -> bool:
        """True if it is known to hang or to be down."""
        return self.state in (IkeDaemonState.HUNG, IkeDaemonState.DOWN)

    def started(self) -> None:
        self.state = IkeDaemonState.RUNNING

    def stopped(self, *, is_hung: bool = False) -> None:
        self.state = IkeDaemonState.HUNG if is_hung else IkeDaemonState.DOWN


class Unreported(NamedTuple):
    """The IKE daemon's new clients whose reports have not reached the core yet."""

    clients: int = 0
    since_s: float = 0.0
    """How long reports have been waiting without interruption."""
