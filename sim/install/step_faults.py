"""Faults that strike between two steps of a procedure. A step is one request to the kernel or IKE daemon."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from types import MappingProxyType
from typing import NamedTuple

from gossipsa.backends.install.deferred_imports import ImportDeferred
from gossipsa.core.model import effects
from gossipsa.ipsec.security_association import ClientState


class Procedure(NamedTuple):
    """A procedure that a schedule can interrupt."""

    effect: type[effects.Effect]
    steps: int
    """The most steps that it takes if nothing fails."""


PROCEDURES: Mapping[str, Procedure] = MappingProxyType(
    {
        "install": Procedure(effects.InstallClient, 7),
        "forward": Procedure(effects.StartForwarding, 3),
        "activate": Procedure(effects.ActivateClient, 4),
        "remove": Procedure(effects.RemoveClient, 6),
        "restore": Procedure(effects.RestoreClient, 11),
        "import": Procedure(ImportDeferred, 10),
        "renumber": Procedure(effects.MoveNumbers, 5),
    }
)
"""By the names that schedules use."""


@dataclass(slots=True, kw_only=True)
class Interruption:
    """A fault that waits until a procedure is about to take a certain step. It strikes once."""

    procedure: type[effects.Effect]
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
