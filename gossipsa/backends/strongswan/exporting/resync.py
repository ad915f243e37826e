"""Has charon repeat the HA messages of its IKE_SAs, without any request to a client.

On a RESYNC, charon repeats the IKE_SAs of a segment, and then rekeys the CHILD_SAs of those that are active.
It would give up every sleeping client. The RESYNC is therefore sent in the middle of a flip, while the whole
segment is passive. `unknown_keys` rekeys the CHILD_SAs that need it.

Source: strongSwan, src/libcharon/plugins/ha/ha_cache.c.
"""

import logging
from collections.abc import Mapping, Set

import trio

from gossipsa.backends.strongswan.ha.ha_attributes import Attribute, MessageType
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, IkeId, encode_in_each
from gossipsa.backends.strongswan.importing.import_plan import segment_flip_messages
from gossipsa.backends.strongswan.segments import segment_of
from gossipsa.backends.strongswan.settings import POOL_FALLBACK_S, CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import PASSIVE, ListedIkeSa
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import IkeSpis
lazy from gossipsa.backends.strongswan.exporting.follower import CharonFollower, CharonSession

logger = logging.getLogger(__name__)


class Resync:
    """The segments and IKE_SAs that charon has yet to repeat.

    Attributes:
        asked: the listing of each IKE_SA that was asked for and has not arrived. None is asked for twice.
        due: the segments that wait for their resync.
        is_repeating: True while charon's messages may be repetitions.
    """

    def __init__(self, follower: CharonFollower, settings: CharonSettings) -> None:
        self._follower = follower
        self.asked: dict[IkeSpis, ListedIkeSa] = {}
        self.due: set[int] = set()
        self.is_repeating = False
        self._has_pools = bool(settings.address_pools)

    def want_all(self) -> None:
        self.due.update(range(1, self._follower.segment_count + 1))

    async def run(
        self, session: CharonSession, listed: Mapping[IkeSpis, ListedIkeSa], unknown: Set[IkeSpis]
    ) -> None:
        """Resync the due segments, and those of unknown IKE_SAs. Raises IkeDaemonError."""
        follower, new = self._follower, unknown - self.asked.keys()
        self.asked = {spis: listed[spis] for spis in unknown}
        if new:
            logger.info("asking charon to repeat the IKE_SAs that have no record (%d)", len(new))
            if not session.has_named_segments:
                self.want_all()
        # One that waits for its segment may have roamed into another.
        waiting = list(self.asked.values()) if self.due else [listed[spis] for spis in new]
        self.due.update(self._segment(sa.remote.address) for sa in waiting if sa.remote)
        if not self.due:
            return
        async with follower.changing:
            await follower.sender.send_until_read(encode_in_each(map(_refile, waiting), session.wire_formats))
        passive = [sa.remote.address for sa in listed.values() if sa.state == PASSIVE and sa.remote]
        has_leased = any(sa.virtual_addresses for sa in listed.values())
        for segment in sorted(self.due):
            async with follower.changing:
                await follower.send_owed(session.wire_formats)
                imports = filter(None, map(follower.table.state, follower.passive))
                # A flip would activate the passive IKE_SAs, and may destroy the half-open ones.
                in_the_way = [*passive, *(state.ike_sa.remote.address for state in imports)]
                if follower.session is not session:
                    return
                is_closed = not has_leased and self._is_closed(segment, session)
                if is_closed or segment in map(self._segment, in_the_way):
                    continue
                async with session.logins.free_of_logins([segment], follower.segment_count) as free:
                    if free and follower.session is session:
                        await self._repeat(segment, session)
        follower.counters["resyncs"] += not self.due

    def _is_closed(self, segment: int, session: CharonSession) -> bool:
        """True if a flip would open a share of the pools that may still wait for its reservations."""
        is_early = trio.current_time() - session.began_s < POOL_FALLBACK_S
        return self._has_pools and is_early and segment not in session.open_segments

    async def _repeat(self, segment: int, session: CharonSession) -> None:
        follower = self._follower
        take, drop = segment_flip_messages(segment)
        # A segment that was never active would ignore the take. Once charon has read the last drop, it has
        # processed the other messages.
        messages = (drop, take, HaMessage(MessageType.RESYNC, ((Attribute.SEGMENT, segment),)), drop, drop)
        self.is_repeating = True
        try:
            with trio.CancelScope(shield=True):
                await follower.sender.send_until_read(encode_in_each(messages, session.wire_formats))
            self.due.discard(segment)
            await follower.catch_up()
        finally:
            self.is_repeating = False

    def _segment(self, address: IpAddress) -> int:
        return segment_of(address, segment_count=self._follower.segment_count)


def _refile(sa: ListedIkeSa) -> HaMessage:
    """An empty update. charon files an IKE_SA under the segment that it had at its last update."""
    ike_id = IkeId(version=2, spis=sa.spis, we_initiated=sa.we_initiated)
    return HaMessage(MessageType.IKE_UPDATE, ((Attribute.IKE_ID, ike_id),))
