"""Joins the gateways' accounts into the entries of the failover history. No IO."""

from collections.abc import Iterable, Sequence
from typing import Annotated

import msgspec
from msgspec import Meta
from msgspec.structs import replace

from gossipsa.status import Failover, GatewayStatus

TEXT_MAX = 255
ADDRESSES_MAX = 16
COUNT_MAX = 1 << 40
RESTARTED = "restarted without its clients"
"""The cause in an origin's own account that counts only the clients of which other gateways had copies."""
_TOGETHER_S = 10.0
"""The longest gap between the accounts of one entry: for failure detection, and differences of clocks."""

_Text = Annotated[str, Meta(max_length=TEXT_MAX)]
_Count = Annotated[int, Meta(ge=0, le=COUNT_MAX)]
_Seconds = Annotated[float, Meta(ge=0, le=1e11)]


class FailoverHistory(msgspec.Struct, frozen=True):
    """The failovers and planned moves that a gateway has stored."""

    entries: tuple[Failover, ...]
    """The entries, oldest first."""


class Account(msgspec.Struct, kw_only=True, omit_defaults=True):
    """What `author` saw when clients or addresses left `origin`. Stored, and sent to other gateways."""

    author: _Text
    origin: _Text
    time: _Seconds
    version: _Count = 0
    duration_s: _Seconds = 0.0
    cause: _Text = ""
    planned: bool = False
    addresses: Annotated[tuple[_Text, ...], Meta(max_length=ADDRESSES_MAX)] = ()
    expected: _Count = 0
    """The origin counts the clients that it gave up, and a standby its share of a dead origin's clients."""
    moved: _Count = 0
    """The clients that the author took over."""
    asleep: _Count = 0
    """The clients of a dead origin that are silent, or served beyond the mesh's reach."""
    stayed: _Count = 0
    """Of the origin: the clients that were left when strongSwan stopped."""
    target: _Text = ""
    """Of the origin: where it last sent a client or an address."""
    settled: bool = False
    """False while the author is still taking clients over."""
    instance: _Text = ""
    """The ID of the origin's instance that has failed."""
    reported: _Count | None = None
    """How many clients that instance last reported; None if there is no recent report."""
    returned: bool = False
    """True if that instance was only out of reach, and so has kept the clients that did not move."""

    @property
    def is_mistaken(self) -> bool:
        """True if the author took nothing from the origin, and knows of no loss there."""
        is_idle = self.author != self.origin and self.settled and not (self.moved or self.addresses)
        may_have_lost = self.expected or self.asleep or (self.instance and self.reported != 0)
        return is_idle and (self.returned or not may_have_lost)


def join(accounts: Iterable[Account]) -> tuple[Failover, ...]:
    """Return one entry for the accounts of different authors about the same origin and time."""
    groups: list[list[Account]] = []
    latest: dict[str, list[Account]] = {}
    valid = [each for each in accounts if not each.is_mistaken]
    witnessed = {each.instance for each in valid if each.author != each.origin} - {""}
    for account in sorted(valid, key=lambda each: (each.time, each.author)):
        if account.author == account.origin and account.instance in witnessed and not account.expected:
            continue
        group = latest.get(account.origin, [])
        is_new = not group or any(each.author == account.author for each in group)
        if is_new or account.time > _end(group) + _TOGETHER_S:
            group = latest[account.origin] = []
            groups.append(group)
        group.append(account)
    return tuple(map(_entry, groups))


def with_last_entries(status: GatewayStatus, entries: Sequence[Failover]) -> GatewayStatus:
    """Add the last entry to a status, and the last one that was not planned."""
    failover = next((each for each in reversed(entries) if not each.planned), None)
    # If several gateways have failed together, one that lost nothing must not hide the others.
    failover = failover and simultaneous(failover, entries)[0]
    is_move = bool(entries) and entries[-1].planned
    return replace(status, last_move=entries[-1] if is_move else failover, last_failover=failover)


def simultaneous(failover: Failover, entries: Iterable[Failover]) -> list[Failover]:
    """Return the failovers that began at about the same time as this one, the worst first."""
    found = (it for it in entries if not it.planned and abs(it.time - failover.time) <= _TOGETHER_S)
    return sorted(found, key=lambda each: (-each.lost, each.lost_is_complete, -each.time))


def _end(group: Iterable[Account]) -> float:
    return max(each.time + each.duration_s for each in group)


def _entry(group: Sequence[Account]) -> Failover:
    first = group[0]
    standbys = [each for each in group if each.author != each.origin]
    own = next((each for each in group if each.author == each.origin), None)
    stayed, given_up = (own.stayed, own.expected) if own else (0, 0)
    moved = sum(each.moved for each in group)
    reported = max((each.reported for each in standbys if each.reported is not None), default=None)
    is_counted = reported is not None or (own is not None and not own.cause.startswith(RESTARTED))
    if reported is not None and any(each.returned for each in standbys):
        # The origin kept the other clients, but their sessions may not have outlasted its absence.
        is_counted, reported = reported <= moved, None
    missing = max(0, max(given_up + stayed, sum(each.expected for each in standbys), reported or 0) - moved)
    to = {each.author: each.moved for each in group if each.moved or (each.addresses and each is not own)}
    is_known = bool(standbys) and all(each.settled for each in standbys)
    if own and own.target and all(each.author != own.target for each in standbys):
        to, is_known = {**to, own.target: 0}, False
    lost = max(0, missing - sum(each.asleep for each in standbys)) if is_known else min(missing, stayed)
    best_informed = min(group, key=lambda each: (each.planned, each is not own))
    return Failover(
        time=first.time,
        duration_s=round(_end(group) - first.time, 3),
        planned=best_informed.planned,
        cause=best_informed.cause,
        gateway=first.origin,
        to=dict(sorted(to.items())),
        addresses=tuple(sorted({address for each in group for address in each.addresses})),
        moved=moved,
        lost=lost,
        lost_is_complete=is_counted and (is_known or lost == missing),
        unconfirmed=missing - lost,
    )
