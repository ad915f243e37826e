"""Keeps unfinished logins out of the HA segments that are about to be activated or flipped.

From strongSwan 6.0.1 on, charon destroys a segment's half-open IKE_SAs whenever the segment changes its
state. It neither notifies their clients nor repeats its own attempts. 6.0.1 also crashes, because its log
message has the arguments in the wrong order.

Source: strongSwan, src/libcharon/plugins/ha/ha_segments.c (enable_disable), and sa/ike_sa_manager.c.
"""

import logging
import math
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Mapping
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.ha.ha_attributes import WireFormat
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.importing.login_filter import LoginFilter
from gossipsa.backends.strongswan.segments import segment_of
from gossipsa.backends.strongswan.vici.sa_listing import UNNAMED
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import IkeSpis
from gossipsa.plain_text import plural

logger = logging.getLogger(__name__)

WAIT_S = 1.0
"""How long a segment's logins may take to finish before they are ended."""
_NO_WAIT_S = 5.0
"""After a wait has timed out, further flips skip the wait for this long. A large takeover has many flips."""
_POLL_S = 0.005
_TRIES = 3

type Announced = Callable[[], Awaitable[Mapping[IkeSpis, IpAddress]]]
"""Returns the peers' addresses of the half-open IKE_SAs that charon has announced over HA."""


class Load(NamedTuple):
    """The half-open IKE_SAs of a segment. Loads sort by the harm of ending them."""

    clients: int = 0
    attempts: int = 0
    """charon's own attempts to connect, which can be restarted."""


class _Login(NamedTuple):
    address: IpAddress
    is_attempt: bool = False


class Logins:
    """The unfinished logins of one charon process. Callers hold the lock for changes to charon's state.

    The methods raise the errors of a VICI request.

    Attributes:
        interrupted: the connections whose attempts were ended. The reader restarts them, and clears the set.
    """

    def __init__(
        self,
        commands: ViciCommands,
        listing: CharonListing,
        *,
        wire_format: WireFormat,
        announced: Announced,
        login_filter: LoginFilter,
    ) -> None:
        self._commands, self._listing = commands, listing
        self._are_destroyed, self._would_crash = (
            wire_format.destroys_half_open,
            wire_format.crashes_on_half_open,
        )
        self._announced = announced
        self._filter = login_filter
        self._waits_from_s = -math.inf
        self.interrupted: set[str] = set()

    async def loads(self, segment_count: int) -> dict[int, Load]:
        """Return the segments whose flip would destroy an IKE_SA."""
        logins, _ = await self._find()
        return _loads(logins, segment_count)

    async def is_free(self, segment: int, segment_count: int) -> bool:
        """True if the segment has no login, and charon has no queued request that could begin one."""
        logins, is_complete = await self._find()
        return is_complete and segment not in _loads(logins, segment_count)

    @asynccontextmanager
    async def kept_out(
        self, segment_count: int
    ) -> AsyncIterator[Callable[[Collection[int]], Awaitable[None]]]:
        """Yield a function that sets the segments in which no client can begin a login.

        Leave the context only after charon has applied the flip.
        """
        closed: Collection[int] = ()

        async def keep_out(segments: Collection[int]) -> None:
            nonlocal closed
            if self._are_destroyed and segments != closed:
                closed = segments
                await self._filter.close_segments(segments, segment_count=segment_count)

        try:
            yield keep_out
        finally:
            await keep_out(())

    @asynccontextmanager
    async def free_of_logins(
        self, segments: Collection[int], segment_count: int, *, by_force: bool = False
    ) -> AsyncIterator[list[int]]:
        """Yield those of the segments that have no logins, or all after `finish`, and keep new logins out."""
        free = set(segments) - (set() if by_force else (await self.loads(segment_count)).keys())
        async with self.kept_out(segment_count) as keep_out:
            await keep_out(sorted(free))
            if free and by_force:
                await self.finish(free, segment_count)
            elif free:
                logins = await self._await_none(lambda _: False, within_s=WAIT_S)
                free = set() if logins is None else free - _loads(logins, segment_count).keys()
            yield sorted(free)

    async def finish(self, segments: Collection[int], segment_count: int) -> None:
        """Wait briefly for the logins in segments that are `kept_out`, and give the remaining ones up."""

        def is_inside(address: IpAddress) -> bool:
            return segment_of(address, segment_count=segment_count) in segments

        is_patient = trio.current_time() >= self._waits_from_s
        if await self._await_none(is_inside, within_s=WAIT_S if is_patient else 0) is not None:
            return
        if is_patient:
            self._waits_from_s = trio.current_time() + _NO_WAIT_S
        for _ in range(_TRIES):
            sas = [sa for sa in await self._listing.half_open() if sa.remote and is_inside(sa.remote.address)]
            if not sas:
                return
            attempts = [sa.connection for sa in sas if sa.we_initiated]
            self.interrupted.update(attempts)
            logger.warning(
                "ending %s that charon cannot keep while it activates an HA segment, such as that with %s. "
                "Clients have to connect again, and charon's own attempts (%d) are restarted",
                plural(len(sas), "unfinished login"),
                sas[0].remote,
                len(attempts),
            )
            if not self._would_crash:
                return
            for sa in sas:
                with suppress(CharonRefusedError):  # It has ended by itself.
                    arguments = {"ike-id": sa.unique_id, "force": "yes", "timeout": "-1"}
                    await self._commands.request("terminate", arguments)

    async def _await_none(
        self, matches: Callable[[IpAddress], bool], *, within_s: float
    ) -> list[_Login] | None:
        """Return the logins once all are known and none matches; None if that takes too long."""
        deadline_s = trio.current_time() + within_s
        while True:
            logins, is_complete = await self._find()
            if is_complete and not any(matches(each.address) for each in logins):
                return logins
            if trio.current_time() >= deadline_s:
                return None
            await trio.sleep(_POLL_S)

    async def _find(self) -> tuple[list[_Login], bool]:
        """Return the logins, and whether they account for charon's count, which includes queued requests.

        An incoming IKEv2 login is unnamed until its second message, with which charon announces it over HA.
        Only a listing of all IKE_SAs finds the others, but it takes long with many clients.
        """
        if not self._are_destroyed:
            return [], True
        for _ in range(_TRIES):
            if not (count := await self._listing.half_open_count()):
                return [], True
            unnamed = await self._listing.half_open(connection=UNNAMED)
            found = {sa.spis: sa.remote.address for sa in unnamed if sa.remote} | dict(
                await self._announced()
            )
            if len(found) >= count:
                return list(map(_Login, found.values())), True
        sas = await self._listing.half_open()
        return [_Login(sa.remote.address, sa.we_initiated) for sa in sas if sa.remote], len(sas) >= count


def _loads(logins: Iterable[_Login], segment_count: int) -> dict[int, Load]:
    counts = Counter((segment_of(it.address, segment_count=segment_count), it.is_attempt) for it in logins)
    return {segment: Load(counts[segment, False], counts[segment, True]) for segment, _ in counts}
