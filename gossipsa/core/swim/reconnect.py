"""Joining the mesh through seeds, and reconnecting to failed members.

A partition heals by itself, because both sides keep pinging the members that they declared dead for as long
as those stay in the table. They ping one at a time, and several at once when one returns. The cost does not
grow with the number of failed members, nor with the mesh size: in a larger mesh each member pings less often.
"""

from collections.abc import Callable, Sequence

import msgspec

from gossipsa.core.swim.messages import MemberState
from gossipsa.core.swim.reachability import Transport
from gossipsa.core.swim.settings import SwimSettings
from gossipsa.core.swim.targets import RandomSource
from gossipsa.core.swim.token_bucket import TokenBucket
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import GatewayName
lazy from gossipsa.core.swim.node import Node

RECONNECTING_MEMBERS = 16
"""Average number of members that ping a failed member per interval. In a smaller mesh, all of them do."""


class _Request(msgspec.Struct, kw_only=True):
    due_ns: int
    wait_ns: int
    tries: int = 0
    parts: dict[int, None] = msgspec.field(default_factory=dict)
    """The parts of the seed's member list that have arrived."""
    parts_count: int = 0


class SeedRequests:
    """Schedules requests to seeds, with exponential backoff, until each has answered or is otherwise known.

    One seed must deliver its complete member list. Other seeds that appear in it need not answer.
    """

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self._requests: dict[GatewayName, _Request] = {}
        self.joined = False
        """True once a complete member list has arrived."""

    def add(self, seeds: Sequence[GatewayName], *, now_ns: int) -> None:
        """Add seeds to contact. At the limit, they replace the seeds with the most failed attempts.

        Raises:
            ConfigurationError: there are more than `seeds_max` seeds.
        """
        if len(seeds) > self._settings.seeds_max:
            raise ConfigurationError(
                f"there are {len(seeds)} seeds, but swim.seeds_max allows only {self._settings.seeds_max}"
            )
        for seed in seeds:
            self._requests.pop(seed, None)
        while len(self._requests) + len(seeds) > self._settings.seeds_max:
            del self._requests[max(self._requests, key=lambda name: self._requests[name].wait_ns)]
        for index, seed in enumerate(seeds):
            # Contact the first few at once. The others wait, and are usually known before they are due.
            batch = (index // self._settings.join_parallel + 1).bit_length() - 1
            self._requests[seed] = _Request(
                due_ns=now_ns + batch * self._settings.join_retry_ns, wait_ns=self._settings.join_retry_ns
            )

    def answered(self, seed: GatewayName, *, part: int, parts: int) -> None:
        """Record that one part of a seed's member list has arrived."""
        request = self._requests.get(seed)
        if request is None:
            return
        if request.parts_count != parts:
            request.parts, request.parts_count = {}, parts
        request.parts[part] = None
        if len(request.parts) == parts:
            del self._requests[seed]
            self.joined = True

    def next_deadline_ns(self) -> int | None:
        return min(request.due_ns for request in self._requests.values()) if self._requests else None

    def due(self, *, known: Callable[[GatewayName], bool], now_ns: int) -> list[GatewayName]:
        """Return the seeds to contact now. After joining, drop those that are in the table, dead or alive."""
        for seed, request in tuple(self._requests.items()):
            if self.joined and not request.parts and known(seed):
                del self._requests[seed]
        due = [name for name, request in self._requests.items() if now_ns >= request.due_ns]
        for name in due:
            request = self._requests[name]
            request.tries += 1
            request.due_ns = now_ns + request.wait_ns
            request.wait_ns = min(2 * request.wait_ns, self._settings.reunion_interval_ns)
        return due

    def is_unanswered(self, seed: GatewayName) -> bool:
        """Return True if an earlier request to this seed went unanswered, so UDP may be blocked."""
        request = self._requests.get(seed)
        return request is not None and request.tries > 1


class ReconnectTimer:
    """Schedules pings to failed members, one member at a time."""

    def __init__(self, settings: SwimSettings, random: RandomSource) -> None:
        self._settings = settings
        self._random = random
        self._last_contacted: GatewayName | None = None
        self._due_ns = 0

    def next_deadline_ns(self) -> int:
        """Return when the next ping is due. This applies only while there are failed members."""
        return self._due_ns

    def due(self, failed: Sequence[GatewayName], *, live: int, now_ns: int) -> GatewayName | None:
        """Return the failed member to ping now, or None if no ping is due or this round is skipped.

        Args:
            failed: the failed members, in an order that is stable between calls.
            live: the number of live members, which share this work.
        """
        if now_ns < self._due_ns or not failed:
            return None
        # Jitter spreads the pings of many members over the interval.
        self._due_ns = now_ns + int(self._settings.reunion_interval_ns * (0.75 + 0.5 * self._random.random()))
        if self._random.random() * live >= RECONNECTING_MEMBERS * len(failed):
            return None
        index = (
            failed.index(self._last_contacted) + 1
            if self._last_contacted in failed
            else self._random.randrange(len(failed))
        )
        self._last_contacted = failed[index % len(failed)]
        return self._last_contacted


PINGS_ON_RETURN = 4
"""Number of failed members to ping when one returns, since they may have been cut off together."""


class ReconnectAttempts:
    """Pings failed members. If one answers, the exchange lets both sides correct their member tables."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._members = node.members
        self._beat = ReconnectTimer(node.settings, node.random)
        self._callbacks = TokenBucket(
            per_second=node.settings.reunion_burst, burst=node.settings.reunion_burst
        )

    def next_deadline_ns(self) -> int | None:
        """Return when the next ping is due, or None if no member has failed."""
        return self._beat.next_deadline_ns() if self._members.count(MemberState.FAILED) else None

    def ping_next(self, *, now_ns: int) -> None:
        """Ping the next failed member, if a ping is due."""
        if now_ns < self._beat.next_deadline_ns():
            return
        name = self._beat.due(self._failed(), live=self._members.live_count, now_ns=now_ns)
        if name is not None:
            self._ping(name, now_ns)
            if not self._node.reachability.is_open(name, Transport.DATAGRAM):
                # Only TCP reached this member before it failed.
                self._node.outbox.post(*self._node.prober.stream_ping(name, now_ns=now_ns))

    def ping_returned(self, name: GatewayName, *, now_ns: int) -> None:
        """Ping a failed member that seems to have returned, subject to a rate limit."""
        if self._callbacks.take(1, now_ns):
            self._ping(name, now_ns)

    def ping_others(self, *, now_ns: int) -> None:
        """Ping a few random failed members after one has returned."""
        calls = self._callbacks.take(min(PINGS_ON_RETURN, self._members.count(MemberState.FAILED)), now_ns)
        if calls:
            failed = self._failed()
            for name in {failed[self._node.random.randrange(len(failed))]: None for _ in range(calls)}:
                self._ping(name, now_ns)

    def _failed(self) -> list[GatewayName]:
        return [member.name for member in self._members.in_state(MemberState.FAILED)]

    def _ping(self, name: GatewayName, now_ns: int) -> None:
        self._node.outbox.post(*self._node.prober.ping(name, now_ns=now_ns))
