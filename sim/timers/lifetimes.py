"""The time settings of a connection and its child, with swanctl's names and defaults. All are in seconds."""

from collections.abc import Iterable
from dataclasses import dataclass, fields

_CHILD = "child."


@dataclass(frozen=True, slots=True, kw_only=True)
class ChildLifetimes:
    """A CHILD_SA is rekeyed up to `rand_time` before `rekey_time`, and expires at `life_time`. 0 is never."""

    rekey_time: int = 3_600
    life_time: int = 3_960
    rand_time: int = 360
    inactivity: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Lifetimes:
    """An IKE_SA is deleted `over_time` after its rekey or reauthentication fell due. 0 disables a timer."""

    rekey_time: int = 14_400
    reauth_time: int = 0
    over_time: int = 1_440
    rand_time: int = 1_440
    dpd_delay: int = 0
    child: ChildLifetimes = ChildLifetimes()


def parse_lifetimes(words: Iterable[str]) -> Lifetimes:
    """Read words such as `rekey_time=60` and `child.life_time=90`. Missing settings follow as in swanctl.

    Raises:
        ValueError: a name is unknown, or a value is not a number.
    """
    names = [each.name for each in fields(Lifetimes) if each.name != "child"]
    names += [_CHILD + each.name for each in fields(ChildLifetimes)]
    given: dict[str, int] = {}
    for word in words:
        name, _, value = word.partition("=")
        if name not in names or not value.isdecimal():
            raise ValueError(f"{word!r} is not NAME=SECONDS with one of {', '.join(names)}")
        given[name] = int(value)
    rekey = given.get("rekey_time", 0 if "reauth_time" in given else Lifetimes().rekey_time)
    reauth = given.get("reauth_time", 0)
    over = given.get("over_time", max(rekey, reauth) // 10)
    shortest = min(filter(None, (rekey, reauth)), default=0)
    return Lifetimes(
        rekey_time=rekey,
        reauth_time=reauth,
        over_time=over,
        rand_time=min(given.get("rand_time", min(over, shortest // 2)), shortest),
        dpd_delay=given.get("dpd_delay", 0),
        child=_child({name.removeprefix(_CHILD): given[name] for name in given if name.startswith(_CHILD)}),
    )


def _child(given: dict[str, int]) -> ChildLifetimes:
    derived = int(given["life_time"] / 1.1) if "life_time" in given else ChildLifetimes().rekey_time
    rekey = given.get("rekey_time", derived)
    life = given.get("life_time", int(rekey * 1.1))
    return ChildLifetimes(
        rekey_time=rekey,
        life_time=life,
        rand_time=given.get("rand_time", max(0, life - rekey)),
        inactivity=given.get("inactivity", 0),
    )
