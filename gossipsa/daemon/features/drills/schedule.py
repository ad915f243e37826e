"""Keeps the latest drills through each gateway, and decides when the next ones are due. No IO."""

import math
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from gossipsa.daemon.features.drills.settings import DrillSettings
from gossipsa.identifiers import GatewayName
from gossipsa.status import DrillResult

SETTLE_S = 15.0
"""After a gateway has started, its routing sessions and its clean-up of old routes need some time."""
GAP_S = 10.0
"""The shortest time between two drills through one gateway, unless the operator asks."""
LOST_MAX_S, _UNTESTABLE_MAX_S = 30.0, 300.0
"""The longest pause after a drill that lost a packet, and after one that could not run."""
_UNHURRIED = (math.inf, math.inf)
_ONLY_A_MOVE = (
    "route the pool to an address that moves. No drill can confirm that from here, so then move the "
    "address, for example with `gossipsa setup --move-addresses`"
)


@dataclass(slots=True, kw_only=True)
class _Entry:
    boot: bytes
    due_s: float
    settled_s: float
    results: Sequence[DrillResult] = ()
    tested_s: float = -math.inf
    tried_s: float = -math.inf
    retry_s: float = GAP_S
    had_address: bool = False
    """The gateway held a service address when a drill found that replies go to another one."""


class Schedule:
    """One entry for each gateway that carries this gateway's synthetic clients: the standbys, and itself."""

    def __init__(self) -> None:
        self._entries: dict[GatewayName, _Entry] = {}
        self._settings = DrillSettings()
        self._hurried = _UNHURRIED

    def follow(self, boots: Mapping[GatewayName, bytes], settings: DrillSettings, now_s: float) -> None:
        """Note the gateways' instances and the settings. A change of either calls for new drills."""
        is_changed, self._settings = settings != self._settings, settings
        if not settings.targets:
            self._entries.clear()
            return
        settled_s = now_s + SETTLE_S
        for name, boot in boots.items():
            entry = self._entries.setdefault(name, _Entry(boot=boot, due_s=settled_s, settled_s=settled_s))
            if is_changed or entry.boot != boot:
                entry.boot, entry.due_s, entry.settled_s = boot, settled_s, settled_s

    def hurry(self, names: Iterable[GatewayName], at_s: float, *, gap_s: float = GAP_S) -> None:
        """Test these gateways from `at_s` on, but no sooner than `gap_s` after their last drills."""
        for entry in filter(None, map(self._entries.get, names)):
            entry.due_s = min(entry.due_s, max(at_s, entry.settled_s, entry.tried_s + gap_s))

    def hurry_all(self, at_s: float, *, gap_s: float) -> None:
        """`hurry` for all gateways. It takes constant time, because a takeover calls it for each client."""
        self._hurried = min(self._hurried, (gap_s, at_s))

    def hurry_lost(self, at_s: float) -> None:
        """`hurry` for the gateways whose last drills did not pass."""
        self.hurry([name for name in self._entries if not self.has_passed(name)], at_s)

    def due(self, names: Iterable[GatewayName], now_s: float) -> list[GatewayName]:
        """Those of the gateways whose drills should run now."""
        (gap_s, at_s), self._hurried = self._hurried, _UNHURRIED
        self.hurry(self._entries, at_s, gap_s=gap_s)
        if not self._settings.interval_s:
            return []
        return [name for name in names if name in self._entries and now_s >= self._entries[name].due_s]

    def postpone(self, names: Iterable[GatewayName], now_s: float) -> None:
        """Drills through these gateways begin. Without a usable result, they are repeated soon."""
        for entry in filter(None, map(self._entries.get, names)):
            entry.tried_s, entry.due_s = now_s, now_s + GAP_S

    def keep(
        self, name: GatewayName, results: Sequence[DrillResult], now_s: float, *, has_address: bool
    ) -> list[DrillResult]:
        """Store the drills through one gateway, and return those whose outcome is new."""
        if (entry := self._entries.get(name)) is None:
            return []
        before = {(each.pool, each.targets): each for each in entry.results}
        if any(each.step == "return-route" for each in results):
            entry.had_address |= has_address
        entry.results = [_judged(each, before.get((each.pool, each.targets)), entry) for each in results]
        entry.had_address &= any(each.step == "return-route" for each in entry.results)
        known = {(each.pool, each.targets, each.outcome, each.step) for each in before.values()}
        news = [it for it in entry.results if (it.pool, it.targets, it.outcome, it.step) not in known]
        longest_s = (
            LOST_MAX_S if any(it.step or it.owner_fault for it in entry.results) else _UNTESTABLE_MAX_S
        )
        entry.retry_s = GAP_S if news else min(2 * entry.retry_s, longest_s)
        pause_s = math.inf if self.has_passed(name) else entry.retry_s
        entry.tested_s = entry.tried_s = now_s
        entry.due_s = now_s + min(pause_s, self._settings.interval_s)
        return news

    def forget(self, name: GatewayName) -> None:
        """Drop a gateway's results, because something else has shown that they are out of date."""
        if (entry := self._entries.get(name)) is not None:
            entry.results = ()

    def has_result(self, name: GatewayName) -> bool:
        return name in self._entries and bool(self._entries[name].results)

    def is_pending(self, name: GatewayName, now_s: float) -> bool:
        """True while a gateway has no result because it, or this one, has only just started."""
        entry = self._entries.get(name)
        is_early = entry is None or (not entry.results and now_s < entry.settled_s + GAP_S)
        return is_early and bool(self._settings.interval_s)

    def has_passed(self, name: GatewayName) -> bool:
        return self.has_result(name) and all(
            it.outcome == "works" and not it.owner_fault for it in self._entries[name].results
        )

    def results(self, names: Collection[GatewayName], now_s: float) -> Iterator[DrillResult]:
        """The stored results for these gateways, with their ages."""
        for name in sorted(self._entries.keys() & names):
            entry = self._entries[name]
            age_s = round(now_s - entry.tested_s, 3)
            for result in entry.results:
                if result.outcome == "works" and age_s > self._settings.age_max_s:
                    cause = "the last drill passed, but is older than `[verify] age_max_ms`"
                    stale = replace(
                        result, outcome="not-checked", cause=cause, remedy="run `gossipsa verify`"
                    )
                    yield replace(stale, age_s=age_s)
                else:
                    yield replace(result, age_s=age_s)


def _judged(new: DrillResult, old: DrillResult | None, entry: _Entry) -> DrillResult:
    """Weigh a result against the previous one for the same pool and targets."""
    if old is None:
        return new
    if new.outcome == "not-checked" and new.dropped_by and old.outcome != "not-checked":
        # Rules that admit only real clients would not have let the earlier drill pass.
        return replace(new, outcome="failed")
    if new.answers_ike is False and (old.answers_ike or old.step == "ike"):
        cause = f"{new.standby} no longer answers IKE requests, so logins fail there"
        remedy = (
            "check that its charon works, and that its firewall admits UDP port 500 from clients and gateways"
        )
        failed = replace(new, outcome="failed", step="ike", dropped_by=new.standby, notes=())
        return replace(failed, cause=cause, remedy=remedy)
    if old.outcome == "failed" and new.outcome == "not-checked" and not new.step:
        return old
    if old.outcome == "failed" and old.step == "return-route" and entry.had_address and new.passed_on:
        return replace(old, remedy=_ONLY_A_MOVE)
    return new
