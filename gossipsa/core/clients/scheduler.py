"""The scheduler: delivers timers, end-of-run work and membership changes to the parts of the core.

A run is one call of `Gateway.handle_all`. Each part has one `Entry` in a table, which lists its handlers. The
scheduler calls them in the order of the table, and asks each part for its next deadline. The table of the
parts that deal with clients is in `part_table.py`; that of mesh housekeeping is in `gateway.py`.
"""

import inspect
from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum, auto
from typing import Protocol

import msgspec

from gossipsa.identifiers import BootId, GatewayInstance, GatewayName


class Step(IntEnum):
    """When a handler runs."""

    TIMER = auto()
    """Some part's deadline has passed. Every handler is called, so each checks what is due for itself."""
    AFTER_TIMERS = auto()
    """The timers of membership and of all clients have run."""
    EVERY_SECOND = auto()
    """About once a second. No deadline is needed for it."""

    # The end of a run, in this order. Each step creates work for the following ones.
    PREPARE = auto()
    """Draw the conclusions from this run's inputs, which may queue clients."""
    START = auto()
    """Start the queued work for which there is room."""
    REPLICATE = auto()
    """Send changed records to the replicas."""
    SEND = auto()
    """Send all other messages, reports and requests that the run has collected."""


class Priority(IntEnum):
    """What a part's steps and deadline wait for. Membership changes never wait."""

    NORMAL = auto()
    AFTER_TAKEOVERS = auto()
    """Waits while a takeover is running: clients without service come before clients that have it."""
    AFTER_RECOVERY = auto()
    """Waits until the gateway knows which clients its previous instance left on this host."""
    AFTER_TRAFFIC = auto()
    """Waits while the traffic of armed clients is being restored."""
    AFTER_IMPORTS = auto()
    """Waits for takeovers, and for the IKE daemon's import of many clients."""


class Membership(IntEnum):
    """A change in the membership of another gateway."""

    ALIVE = auto()
    """It joined, came back, or refuted a suspicion."""
    JOINED = auto()
    """It was unknown, failed or left before. Follows ALIVE."""
    SUSPECTED = auto()
    LOST = auto()
    """It failed or left, so nothing should wait for it any more."""
    FAILED = auto()
    """Its clients must be taken over. Follows LOST, once this gateway's clients have new replicas."""
    LEFT = auto()
    """It left on purpose, and keeps its clients while its IKE daemon answers. Follows LOST."""
    RESTARTED = auto()
    """A new instance of it has replaced the previous one."""


class ChangedMember(msgspec.Struct, frozen=True):
    """The gateway that a membership change is about."""

    name: GatewayName
    now_ns: int = 0
    """Set for every change but JOINED."""
    live: int = 0
    """The number of live members. Set for JOINED and RESTARTED."""
    boot: BootId | None = None
    """Set for RESTARTED."""

    @property
    def instance(self) -> GatewayInstance:
        """The new instance of a restarted gateway."""
        assert self.boot is not None
        return GatewayInstance(self.name, self.boot)


class StepHandler(Protocol):
    """A part's work in one step."""

    def __call__(self, *, now_ns: int) -> object: ...


class Entry(msgspec.Struct, frozen=True):
    """One part and its handlers. If the part has a method `next_deadline_ns`, the scheduler polls it."""

    part: object
    steps: Mapping[Step, StepHandler] = {}
    changes: Mapping[Membership, Callable[[ChangedMember], object]] = {}
    priority: Priority = Priority.NORMAL


class Scheduler:
    """Runs a table of parts.

    Args:
        must_wait: for each priority below NORMAL in the table, whether its parts have to wait now.
    """

    def __init__(
        self, table: Iterable[Entry], *, must_wait: Mapping[Priority, StepHandler] | None = None
    ) -> None:
        self.table = tuple(table)
        waits: dict[Priority, StepHandler | None] = {Priority.NORMAL: None, **(must_wait or {})}
        self._steps = {
            step: [(each.steps[step], waits[each.priority]) for each in self.table if step in each.steps]
            for step in Step
        }
        self._changes = {
            change: [each.changes[change] for each in self.table if change in each.changes]
            for change in Membership
        }
        self._deadlines = [
            (method, "now_ns" in inspect.signature(method).parameters, waits[each.priority])
            for each in self.table
            if (method := getattr(each.part, "next_deadline_ns", None)) is not None
        ]

    def run(self, *steps: Step, now_ns: int) -> None:
        """Run these steps one after the other, each in the order of the table."""
        for step in steps:
            for handler, must_wait in self._steps[step]:
                if must_wait is None or not must_wait(now_ns=now_ns):
                    handler(now_ns=now_ns)

    def notify(self, change: Membership, member: ChangedMember) -> None:
        """Tell the parts of a membership change, in the order of the table."""
        for handler in self._changes[change]:
            handler(member)

    def next_deadline_ns(self, *, now_ns: int) -> int | None:
        """Return the earliest deadline of the parts that need not wait, or None if they have none."""
        first_ns: int | None = None
        for method, takes_time, must_wait in self._deadlines:
            due_ns = method(now_ns=now_ns) if takes_time else method()
            is_first = due_ns is not None and (first_ns is None or due_ns < first_ns)
            if is_first and (must_wait is None or not must_wait(now_ns=now_ns)):
                first_ns = due_ns
        return first_ns
