"""The claimant's side of one claim for a whole group of armed clients (rule R13)."""

from collections.abc import Iterable, Iterator

from gossipsa.core.failover.hot_standby.arming import Cohort
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.takeover.priority import SHARED_MIN
from gossipsa.core.model.failover_messages import (
    GROUP_CLIENTS_MAX,
    AnswerGroupClaim,
    ClaimGroup,
)
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.identifiers import ClientId, Epoch, GatewayName

_ROUND_TRIP_MAX_NS = 500_000_000
_BUSY_NS = 1_000_000_000
"""The further wait if the owner has many clients. Both sides need time for them, and may be redirecting."""
_REPEATS_MAX = 10
"""After this many objections that the owner is alive, the clients are claimed one by one."""


class GroupClaim(FailoverComponent):
    """Asks the other replicas for a group. As with single claims, a silent replica is skipped (rule R3).

    Args:
        numbers: numbers the messages of all claims of this instance.

    Attributes:
        due_ns: when `advance` repeats the claim or stops waiting.
    """

    def __init__(
        self,
        shared: FailoverDependencies,
        cohort: Cohort,
        clients: Iterable[ClientId],
        *,
        asked: Iterable[GatewayName],
        is_released: bool,
        numbers: Iterator[int],
        now_ns: int,
    ) -> None:
        super().__init__(shared)
        self._cohort = cohort
        self.epoch = Epoch.above(cohort.base.counter, self._me.boot)
        self.asked = [name for name in asked if name != self._me.gateway and self._peers.is_live(name)]
        self.is_won = False
        self._parts = {
            number: ClaimGroup(number, cohort.owner, cohort.base, cohort.ceiling, is_released, part)
            for part, number in zip(in_parts(list(clients), GROUP_CLIENTS_MAX), numbers, strict=False)
        }
        self._awaited: dict[GatewayName, set[int]] = {}
        """The numbers of the messages that each replica has yet to answer."""
        self._objecting: dict[GatewayName, None] = {}
        self._repeats = 0
        has_many = self._store.count_of(cohort.owner) > SHARED_MIN
        self._wait_ns = self._settings.claim_wait_ns + (_BUSY_NS if has_many else 0)
        self.due_ns = now_ns
        for name in self.asked:
            self._ask(name, now_ns)

    @property
    def is_owner_vouched_for(self) -> bool:
        return self._repeats > _REPEATS_MAX

    def hear(self, name: GatewayName, answer: AnswerGroupClaim, now_ns: int) -> bool:
        """Return False if the answer belongs to another claim, or comes too late."""
        if answer.number not in self._parts or name not in self._awaited:
            return False
        if answer.is_owner_alive:
            del self._awaited[name]
            self._objecting[name] = None
            self.due_ns = now_ns + self._settings.claim_retry_ns
        else:
            self._answered(name, answer.number, now_ns)
        return True

    def advance(self, now_ns: int) -> None:
        self._awaited = {name: rest for name, rest in self._awaited.items() if self._peers.is_live(name)}
        if now_ns >= self.due_ns and self._objecting:
            objecting, self._objecting = self._objecting, {}
            self._repeats += 1
            for name in objecting:
                self._ask(name, now_ns)
        elif now_ns >= self.due_ns and self._awaited:
            self._outbox.report("claim-unanswered", gateway=self._cohort.owner, count=len(self._awaited))
            self._awaited.clear()
        self.is_won = not (self._awaited or self._objecting)

    def _ask(self, name: GatewayName, now_ns: int) -> None:
        for part in self._parts.values():
            self._outbox.send(name, part)
        self._awaited[name] = set(self._parts)
        self._wait_for(name, now_ns)

    def _answered(self, name: GatewayName, number: int, now_ns: int) -> None:
        self._awaited[name].discard(number)
        if self._awaited[name]:
            self._wait_for(name, now_ns)
        else:
            del self._awaited[name]

    def _wait_for(self, name: GatewayName, now_ns: int) -> None:
        round_trip_ns = min(self._peers.round_trip_ns(name), _ROUND_TRIP_MAX_NS)
        self.due_ns = max(self.due_ns, now_ns + 2 * round_trip_ns + self._wait_ns)
