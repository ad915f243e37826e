"""Collects the deadlines that charon's events and listings show for each SA, and its settings for timers.

HA messages have none. A VICI event can overtake the HA message about its SA, so its deadlines wait for that.
"""

from collections.abc import Iterator

from msgspec.structs import replace

from gossipsa.backends.strongswan.files.charon_timers import give_up_ms
from gossipsa.backends.strongswan.files.configured_children import ConfiguredChildren
from gossipsa.backends.strongswan.vici.sa_listing import (
    PASSIVE,
    Connections,
    ListedIkeSa,
    ListedTimers,
    rekey_times,
)
from gossipsa.core.model.dates import spi_of
from gossipsa.core.model.inputs import RekeyTimesListed
from gossipsa.core.model.lifetimes import ListedLifetime
from gossipsa.ipsec.security_association import ClientState, IkeSpis

_S = 1_000_000_000
_SECONDS_MAX = 0xFFFF_FFFF
_EARLY_MAX, _EARLY_NS = 8_192, 60 * _S
"""How many unknown IKE_SAs are remembered, and how long an unknown CHILD_SA is."""

type Lifetimes = tuple[ListedLifetime, ...]


class EarlyLifetimes:
    """The deadlines of IKE_SAs that the client table does not have yet, and of their CHILD_SAs."""

    def __init__(self) -> None:
        self._waiting: dict[IkeSpis, Lifetimes] = {}

    def keep(self, spis: IkeSpis, lifetimes: Lifetimes) -> None:
        self._waiting[spis] = tuple({each.spi: each for each in (*lifetimes, *self.take(spis))}.values())
        if len(self._waiting) > _EARLY_MAX:
            del self._waiting[next(iter(self._waiting))]

    def take(self, spis: IkeSpis) -> Lifetimes:
        return self._waiting.pop(spis, ()) if self._waiting else ()


def timer_settings(connections: Connections, files: ConfiguredChildren) -> RekeyTimesListed:
    """Return the settings that charon has listed, with what VICI does not show."""
    listed = rekey_times(connections)
    loaded = ((name, child) for name, each in connections.items() for child in each.children)
    # charon may list a `conn` of ipsec.conf as a child of another one.
    limited = listed.limited.union(it for it in loaded if it in files.limited or ("", it[1]) in files.limited)
    return replace(
        listed, limited=limited, give_up_ms=give_up_ms(files.settings), encapsulating=files.encapsulating
    )


def lifetimes_in(sa: ListedIkeSa, *, now_ns: int) -> Lifetimes:
    """Return the deadlines of an IKE_SA and its CHILD_SAs, which charon has just listed."""
    return () if sa.ike_version != "2" or sa.state == PASSIVE else tuple(_lifetimes(sa, now_ns))


def merged(known: Lifetimes, listed: Lifetimes, state: ClientState) -> Lifetimes:
    """Add the entries for new SAs, and then drop those of SAs that have gone. The first entry stays."""
    spis = {each.spi for each in known}
    if not (new := [each for each in listed if each.spi not in spis]):
        return known
    alive, recent_ns = spis_in(state), max(each.at_ns for each in new) - _EARLY_NS
    return (*(each for each in known if each.spi in alive or each.at_ns > recent_ns), *new)


def spis_in(state: ClientState) -> set[int]:
    return {spi_of(state.ike_sa), *(child.outbound_spi for child in state.children)}


def _lifetimes(sa: ListedIkeSa, now_ns: int) -> Iterator[ListedLifetime]:
    children = ((child.outbound_spi, child.timers) for child in sa.children)
    for spi, timers in ((int.from_bytes(sa.spis.responder), sa.timers), *children):
        if timers is not None:
            rekey_s, hard_s = _since_start(timers, timers.rekey_in_s), _since_start(timers, timers.end_in_s)
            yield ListedLifetime(spi, now_ns - timers.age_s * _S, rekey_s, hard_s)


def _since_start(timers: ListedTimers, remaining_s: int | None) -> int:
    return 0 if remaining_s is None else min(max(1, timers.age_s + remaining_s), _SECONDS_MAX)
