"""What was observed during one history. Times are in seconds of the wall clock."""

import dataclasses

from tests.lab.acceptance.chaos.history import Step
from tests.lab.acceptance.matrix.mesh import Status

HISTORY_FILE = "played.history"


@dataclasses.dataclass
class Played:
    """A step with its times. A fault ends when its repair does."""

    step: Step
    began_s: float
    ended_s: float = 0.0
    failed: list[str] = dataclasses.field(default_factory=list)
    """The clients whose action failed, although that of their twins succeeded."""


@dataclasses.dataclass(frozen=True)
class Lag:
    """A client's outage in one direction. Only the time in which its twin had traffic counts."""

    client: str
    direction: str
    began_s: float
    ended_s: float
    behind_s: float


@dataclasses.dataclass(frozen=True)
class Session:
    """A client's own view of its session."""

    gateway: str
    virtual_ip: str


@dataclasses.dataclass(frozen=True, kw_only=True)
class ClientView:
    expected: Session | None
    """The session as the client connected, unless the history has ended it."""
    actual: Session | None
    twin_has_session: bool


@dataclasses.dataclass(frozen=True, kw_only=True)
class Check:
    at_s: float
    faults: list[str]
    """The cells that have struck and are not repaired."""
    is_ready: bool
    status: dict[str, Status]
    clients: dict[str, ClientView]


@dataclasses.dataclass(kw_only=True)
class Record:
    steps: list[Played] = dataclasses.field(default_factory=list)
    checks: list[Check] = dataclasses.field(default_factory=list)
    lags: list[Lag] = dataclasses.field(default_factory=list)
    error: str = ""
    """Why the history did not reach its end."""
    uncompared: list[str] = dataclasses.field(default_factory=list)
    """Clients that had no traffic in the end, and whose twins had none either."""
    leftovers: list[str] = dataclasses.field(default_factory=list)
    """Gateways that still had SAs after all clients had left, when the control had none."""
    clear_text: dict[str, int] = dataclasses.field(default_factory=dict)
    esp_packets: int = 0
    repeated_sequence_numbers: int = 0
