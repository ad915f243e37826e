"""Faults that strike between two steps of a procedure. A step is one request to the kernel or IKE daemon."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType

from gossipsa.ipsec.security_association import ClientState

PROCEDURES: Mapping[str, int] = MappingProxyType(
    {"install": 4, "forward": 2, "activate": 3, "remove": 5, "restore": 10, "import": 9, "renumber": 5}
)
"""What a schedule can interrupt, each with the most steps that it takes if nothing fails."""


@dataclass(slots=True, kw_only=True)
class Interruption:
    """A fault that waits until a procedure is about to take a certain step. It strikes once."""

    procedure: str
    step: int
    """Counted from 1."""
    strike: Callable[[str], None] | None
    """Called with the name of the gateway. None makes the step's request fail instead."""
    has_struck: bool = False


@dataclass(slots=True, kw_only=True)
class StepFaults:
    """The step faults that are set on one host. They outlast its restarts."""

    interruptions: list[Interruption] = field(default_factory=list)
    step_max_ns: int = 0
    """The longest time that a step takes. With 0, the steps of a procedure follow each other at once."""
    send_traffic: Callable[[ClientState], None] | None = None
    """Called before each step, to send packets to and from the procedure's client."""

    def clear(self) -> None:
        self.interruptions.clear()
        self.step_max_ns = 0
        self.send_traffic = None
