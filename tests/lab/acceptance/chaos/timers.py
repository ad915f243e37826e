"""A client's timers, which a history writes as traits such as `rekey=30`."""

import dataclasses
import math
from collections.abc import Iterable, Mapping

IKE_SA, CHILD_SA = "IKE_SA", "CHILD_SA"
LAST_RETRANSMISSION_S, GIVE_UP_S = 89.5, 165.0
"""With charon's defaults, from a request's first transmission."""
EDITABLE = ("ike-rekey", "rekey", "life", "inactivity")
"""The timers that the operator can change in a history."""
_EARLY_S = 10
"""A client reauthenticates this long before its gateway's `reauth_time`."""


@dataclasses.dataclass(frozen=True, kw_only=True)
class Timers:
    """Seconds in its connection on the gateways, or with `own_` on the client. 0 turns a timer off.

    The defaults are charon's, except that nothing random is subtracted.
    """

    ike_rekey: int = 14400
    ike_over: int = 1440
    reauth: int = 0
    dpd_delay: int = 0
    rekey: int = 3600
    life: int = 3960
    rand: int = 0
    inactivity: int = 0
    own_rekey: int = 3600
    own_life: int = 3960

    @property
    def gateway_options(self) -> str:
        dpd = f"dpd_delay = {self.dpd_delay}\n" if self.dpd_delay else ""
        return (
            f"{dpd}rekey_time = {self.ike_rekey}\nreauth_time = {self.reauth}\n"
            f"over_time = {self.ike_over}\nrand_time = 0"
        )

    @property
    def gateway_child_options(self) -> str:
        idle = f"inactivity = {self.inactivity}\n" if self.inactivity else ""
        return f"{idle}rekey_time = {self.rekey}\nlife_time = {self.life}\nrand_time = {self.rand}"

    @property
    def own_options(self) -> str:
        return f"over_time = {_EARLY_S}\nrand_time = 0"

    @property
    def own_child_options(self) -> str:
        return f"rekey_time = {self.own_rekey}\nlife_time = {self.own_life}\nrand_time = 0"

    @property
    def interval_s(self) -> float:
        """The gateway's shortest rekey interval."""
        return min(self.due_s(IKE_SA), self.due_s(CHILD_SA))

    def due_s(self, kind: str) -> float:
        """Return the age by which the gateway sends a request for such an SA."""
        times_s = (self.ike_rekey, self.reauth) if kind == IKE_SA else (self.rekey, self.life)
        return min(filter(None, times_s), default=math.inf)

    def hard_s(self, kind: str) -> float:
        return self.due_s(kind) + self.ike_over if kind == IKE_SA else self.life or math.inf

    def as_listed(self, kind: str, sa: Mapping[str, str]) -> Timers:
        """Return these with the times that charon lists for an SA. An edit does not change `ike_over`."""
        age_s = listed_age_s(sa)
        rekey_s, life_s = (age_s + int(sa[it]) if it in sa else 0 for it in ("rekey-time", "life-time"))
        if kind == IKE_SA:
            return dataclasses.replace(self, ike_rekey=rekey_s)
        return dataclasses.replace(self, rekey=rekey_s, life=life_s, rand=0)

    def has_timed_out(
        self,
        ages_s: dict[str, float],
        *,
        asleep_s: float,
        login_s: float = 0.0,
        last_sent_s: float = LAST_RETRANSMISSION_S,
    ) -> bool:
        """Tell whether a sleeper with keys and a login of these ages could lose a plain gateway's session."""
        if 0 < self.reauth <= login_s:
            return True
        if any(age_s >= self.hard_s(kind) for kind, age_s in ages_s.items()):
            return True
        overdue_s = (age_s + self.rand - self.due_s(kind) for kind, age_s in ages_s.items())
        unanswered_s = asleep_s if self.dpd_delay else min(asleep_s, max(overdue_s, default=0))
        return unanswered_s >= last_sent_s


NAMES = tuple(each.name.replace("_", "-") for each in dataclasses.fields(Timers))


def listed_age_s(sa: Mapping[str, str]) -> int | None:
    """Return how long charon's timers of an SA have run; None in a state in which it lists none."""
    age = sa.get("established") or sa.get("install-time")
    return None if age is None else int(age)


def edited(traits: Iterable[str], changes: Iterable[str]) -> frozenset[str]:
    return frozenset({each.partition("=")[0]: each for each in (*traits, *changes)}.values())


def is_timer(trait: str) -> bool:
    name, _, seconds = trait.partition("=")
    return name in NAMES and seconds.isdecimal()


def timers_of(traits: Iterable[str]) -> Timers | None:
    pairs = [each.replace("-", "_").split("=") for each in traits if is_timer(each)]
    return Timers(**{name: int(seconds) for name, seconds in pairs}) if pairs else None
