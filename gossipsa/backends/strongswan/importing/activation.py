"""Activates imported IKE_SAs. charon can only activate a whole HA segment.

A "flip" makes a segment passive and at once active again, which activates all its passive IKE_SAs. With
several segments, the IKE_SAs to activate get a temporary remote address that puts them into the segment with
the fewest clients, and only that segment is flipped. With a single segment, charon ignores all its clients
for some milliseconds, and activates every passive IKE_SA.

An SA that charon creates during the flip would keep the temporary address. So charon ignores the clients'
requests until it has their own addresses again, and the reconciler then passes those requests on. That is
impossible for a request with the ID 0. The follower corrects such an IKE_SA, and the reconciler has such a
CHILD_SA rekeyed.

Other passive IKE_SAs are moved out of the segment during the flip. Their clients may have been redirected,
and charon gives up an active IKE_SA if a response arrives with the message ID of its own next request.

A flip can destroy the segment's unfinished logins (`logins`), so a segment without any is preferred.
"""

from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import islice

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.ha.ha_attributes import WireFormat
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage, encode_in_each
from gossipsa.backends.strongswan.ha.ha_sender import HaDelivery, HaSender
from gossipsa.backends.strongswan.importing.import_plan import (
    message_id_message,
    pausing_messages,
    remote_address_message,
    resuming_messages,
    segment_flip_messages,
    with_barrier,
)
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.importing.logins import Load, Logins
from gossipsa.backends.strongswan.segments import borrowed_address, segment_of
from gossipsa.backends.strongswan.vici.sa_listing import PASSIVE
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSa, IkeSpis

_FLIPS_MAX = 3
_BLIND_REPEATS = 2
_SAMPLE = 512
"""Clients sampled to find a quiet segment."""
_CHOICES_MAX = 3
"""How often a segment is chosen for one flip, if clients keep beginning to connect in it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Activation:
    sa: IkeSa
    message_id_initiator: int
    is_passive: bool
    """False if the IKE_SA is already active and only needs its message ID set."""
    may_be_active: bool = False
    """True if charon may be answering the client. Its requests are then not paused."""


class Activator:
    """Activates batches of imported IKE_SAs in charon."""

    def __init__(self, sender: HaSender) -> None:
        self._sender = sender
        self._proven_count = 0
        """The segment count with which a flip was seen to work."""

    async def activate(
        self,
        activations: Sequence[Activation],
        *,
        wire_formats: Sequence[WireFormat],
        segment_count: int,
        other_clients: Iterable[IpAddress],
        other_passive: Sequence[IkeSa] = (),
        logins: Logins,
        listing: CharonListing,
        has_named_segments: bool = False,
    ) -> dict[IkeSpis, IkeDaemonError]:
        """Set the message IDs, activate passive IKE_SAs, and return an error for each that stays passive.

        Args:
            wire_formats: the formats that charon may use.
            segment_count: charon's number of HA segments.
            other_clients: addresses of charon's other clients, which should not be disturbed.
            other_passive: the IKE_SAs of other clients that must stay passive.
            has_named_segments: True if charon or its configuration has confirmed `segment_count`.

        Raises:
            CharonUnavailableError: charon is down or does not read HA messages. Some IKE_SAs may be active.
        """
        message_ids = [message_id_message(each.sa, each.message_id_initiator) for each in activations]
        await self._send(message_ids, wire_formats)
        sas = [each.sa for each in activations if each.is_passive]
        if not sas:
            return {}
        clients = tuple(islice(other_clients, _SAMPLE))
        unpaused = {each.sa.spis for each in activations if each.may_be_active}
        for _ in range(_FLIPS_MAX):
            await self._flip_only(
                sas,
                clients,
                other_passive,
                logins,
                unpaused=unpaused,
                segment_count=segment_count,
                wire_formats=wire_formats,
            )
            # A listing is expensive and delays other requests, so one verified flip is enough.
            is_certain = has_named_segments or self._proven_count == segment_count
            if is_certain or not await listing.is_short():
                return {}
            listed = await listing.ike_sas()
            sas = [sa for sa in sas if sa.spis in listed and listed[sa.spis].state == PASSIVE]
            if not sas:
                self._proven_count = segment_count
                return {}
        error = CharonRefusedError(
            f"the IKE_SA stays passive; check that charon.plugins.ha.segment_count is {segment_count}"
        )
        return {sa.spis: error for sa in sas}

    async def _flip_only(
        self,
        sas: Sequence[IkeSa],
        clients: Sequence[IpAddress],
        passive: Sequence[IkeSa],
        logins: Logins,
        *,
        unpaused: Container[IkeSpis],
        segment_count: int,
        wire_formats: Sequence[WireFormat],
    ) -> None:
        """Move the IKE_SAs into the quietest segment, flip it, and restore their addresses."""
        paused = [sa for sa in sas if sa.spis not in unpaused and pausing_messages(sa)]
        lent = [sa for sa in sas if sa.spis in unpaused or not pausing_messages(sa)]
        async with logins.kept_out(segment_count) as keep_out:
            try:
                await self._send([each for sa in paused for each in pausing_messages(sa)], wire_formats)
                loads = await logins.loads(segment_count)
                for choices_left in reversed(range(_CHOICES_MAX)):
                    segment = quietest_segment(clients, segment_count=segment_count, logins=loads)
                    await self._move_to_segment(sas, segment, segment_count, wire_formats)
                    await keep_out([segment])
                    if await logins.is_free(segment, segment_count):
                        break
                    loads = await logins.loads(segment_count)
                    has_alternative = segment in loads and len(loads) < segment_count
                    if not (has_alternative and choices_left):
                        await logins.finish([segment], segment_count)
                        break
                in_the_way = [
                    sa
                    for sa in passive
                    if segment_of(sa.remote.address, segment_count=segment_count) == segment
                ]
                if in_the_way and segment_count > 1:
                    lent += in_the_way
                    await self._move_to_segment(
                        in_the_way, segment % segment_count + 1, segment_count, wire_formats
                    )
                await self._flip(segment, wire_formats)
            finally:
                # Never leave an IKE_SA with a temporary address.
                with trio.CancelScope(shield=True):
                    messages = [remote_address_message(sa, sa.remote) for sa in lent]
                    messages += (each for sa in paused for each in resuming_messages(sa))
                    await self._send(messages, wire_formats)

    async def _move_to_segment(
        self, sas: Sequence[IkeSa], segment: int, segment_count: int, wire_formats: Sequence[WireFormat]
    ) -> None:
        """Move IKE_SAs into a segment by giving them a temporary remote address."""
        borrowed = borrowed_address(segment, segment_count=segment_count)
        lent = (remote_address_message(sa, Endpoint(address=borrowed, port=sa.remote.port)) for sa in sas)
        await self._send(list(lent), wire_formats)

    async def _flip(self, segment: int, wire_formats: Sequence[WireFormat]) -> None:
        take, drop = segment_flip_messages(segment)
        # charon ignores the segment's clients between the two messages, so this must not be cancelled.
        with trio.CancelScope(shield=True):
            delivery = await self._sender.send_until_read(encode_in_each((take, drop), wire_formats))
            if delivery is HaDelivery.UNKNOWN:
                await self._sender.send(encode_in_each((drop,), wire_formats) * _BLIND_REPEATS)

    async def _send(self, messages: Sequence[HaMessage], wire_formats: Sequence[WireFormat]) -> None:
        # The core uses skipped message IDs at once. A response that came first would end the IKE_SA.
        await self._sender.send_until_read(encode_in_each(with_barrier(messages), wire_formats))


@cache
def borrowed_addresses(segment_count: int) -> frozenset[IpAddress]:
    """Return the temporary remote addresses of all segments."""
    segments = range(1, segment_count + 1)
    return frozenset(borrowed_address(segment, segment_count=segment_count) for segment in segments)


def quietest_segment(
    clients: Iterable[IpAddress], *, segment_count: int, logins: Mapping[int, Load] | None = None
) -> int:
    """Return the segment with the fewest unfinished logins; on a tie, the one with the fewest clients."""
    counts = Counter(segment_of(address, segment_count=segment_count) for address in clients)
    return min(range(segment_count, 0, -1), key=lambda it: ((logins or {}).get(it, Load()), counts[it]))
