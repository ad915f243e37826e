"""What one gateway has seen of a session, and how two such entries combine. No IO."""

from collections import Counter
from collections.abc import Iterable
from itertools import groupby
from operator import attrgetter
from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.end_reasons import EndReason
from gossipsa.core.model.record import Sequence
from gossipsa.core.model.session_facts import Login
from gossipsa.identifiers import Epoch, IpAddress, SentClient, SentName, UnixMs
from gossipsa.wire.codec import Value

LEGS_MAX = 32
_ENDS_MAX = 8


class Leg(Value, frozen=True):
    """The first version of a record with this ownership and remote address."""

    epoch: Epoch
    sequence: Sequence
    time_ms: UnixMs
    gateway: SentName
    remote: IpAddress


class End(Value, frozen=True):
    """The end of one ownership's IKE_SA. The session may have continued at another gateway."""

    epoch: Epoch
    reason: EndReason
    time_ms: UnixMs
    """When the gateway learned of the end."""
    is_prompt: bool
    """False if the end may have been much earlier than `time_ms`."""
    is_own: bool = False
    """True if the gateway was the owner."""


class Entry(Value, frozen=True):
    """A session, or a change of one. It is stored and sent in this form, so fields may only be appended."""

    client: SentClient
    login: Login | None = None
    legs: Annotated[tuple[Leg, ...], Meta(max_length=LEGS_MAX)] = ()
    started_ms: UnixMs = 0
    """0 if unknown."""
    seen_ms: UnixMs = 0
    """The latest time at which the session is known to have had a running owner."""
    ends: Annotated[tuple[End, ...], Meta(max_length=_ENDS_MAX)] = ()
    is_duplicate: bool = False
    """True for a client ID under which a restarted gateway briefly knew another session."""

    @property
    def first_ms(self) -> int:
        """When the session started, or else was first recorded."""
        return self.started_ms or self.legs[0].time_ms

    @property
    def end(self) -> End | None:
        """The end that the session did not outlive. Its owner's account counts, or else the most precise."""
        ends = [each for each in self.ends if not self._has_outlived(each)]
        return max(ends, key=_rank, default=None)

    def _has_outlived(self, end: End) -> bool:
        if end.reason is EndReason.NOT_TAKEN_OVER and not end.is_own and self.seen_ms > end.time_ms:
            # The owner was only cut off.
            return True
        # A gateway that restarts without a record counts from 1 again, so a higher epoch may be an older one.
        for leg in reversed(self.legs):
            if leg.epoch == end.epoch:
                break
            if leg.epoch.counter > end.epoch.counter:
                return True
        return False


def merge(first: Entry, second: Entry) -> Entry:
    """Combine two entries of one client. The second is the newer one, if there is an order."""
    logins = [each for each in (second.login, first.login) if each is not None]
    return Entry(
        client=first.client,
        # charon reports the virtual IPs after the IKE_SA.
        login=max(logins, key=lambda each: len(each.virtual_ips), default=None),
        legs=_in_order((*first.legs, *second.legs)),
        started_ms=min(filter(None, (first.started_ms, second.started_ms)), default=0),
        seen_ms=max(first.seen_ms, second.seen_ms),
        ends=tuple(sorted({*first.ends, *second.ends}, key=_rank)[-_ENDS_MAX:]),
        is_duplicate=first.is_duplicate or second.is_duplicate,
    )


def _rank(end: End) -> tuple[bool, bool, bool, int]:
    # A stopping charon also deletes the IKE_SAs that its successor gets back.
    return end.reason is not EndReason.SHUTDOWN, end.is_own, end.is_prompt, end.time_ms


def _in_order(legs: Iterable[Leg]) -> tuple[Leg, ...]:
    """Order the ownerships by time, and the versions within each by number, which no clock can disturb."""
    begun_ms: dict[Epoch, int] = {}
    ordered = sorted(legs, key=lambda each: (each.time_ms, each.epoch))
    for each in ordered:
        begun_ms.setdefault(each.epoch, each.time_ms)
    ordered.sort(key=lambda each: (begun_ms[each.epoch], each.epoch, each.sequence))
    kept = [next(alike) for _, alike in groupby(ordered, key=attrgetter("epoch", "remote"))]
    while len(kept) > LEGS_MAX:
        uses = Counter(each.remote for each in kept[1:])
        del kept[next((index for index in range(1, len(kept)) if uses[kept[index].remote] > 1), 1)]
    return tuple(kept)
