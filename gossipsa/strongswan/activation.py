"""Makes imported IKE_SAs active. Charon only knows how to activate a whole segment.

With more than one segment, the IKE_SAs to be activated are moved into the segment with the fewest clients,
by an address borrowed for a moment, and only that one is flipped. With a single segment everything is
flipped: charon ignores all its clients for some milliseconds, and activates every passive IKE_SA.

Other passive IKE_SAs stay out of the segment meanwhile. Their clients may have been called, and charon gives
an IKE_SA up that is active when an answer comes with the message ID of its own next request.

From strongSwan 6.0.1 on, a flip destroys IKE_SAs of the segment that are being set up, and their clients wait
minutes for an answer. 6.0.1 itself dies of it: the message that it logs has its arguments in the wrong order.
So it is a segment in which nobody connects, if there is any within a moment.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import islice

import trio

from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import Endpoint, IpAddress
from gossipsa.ipsec.security_association import IkeSa, IkeSpis
from gossipsa.strongswan.errors import CharonRefusedError
from gossipsa.strongswan.ha_attributes import WireFormat
from gossipsa.strongswan.ha_codec import HaMessage, encode_in_each
from gossipsa.strongswan.ha_sender import Delivery, HaSender
from gossipsa.strongswan.import_plan import message_id_message, remote_address_message, segment_flip_messages
from gossipsa.strongswan.listing import CharonListing
from gossipsa.strongswan.sa_listing import PASSIVE
from gossipsa.strongswan.segments import borrowed_address, segment_of

logger = logging.getLogger(__name__)

_FLIPS_MAX = 3
_BLIND_REPEATS = 2
_SAMPLE = 256
"""So many clients tell which segment has few: to count all would cost each batch more the more there are."""
SET_UPS_WAIT_S = 1.0
"""For a segment in which nobody connects: with 16 there nearly always is one."""
SET_UPS_POLL_S = 0.005
Connecting = Callable[[], Awaitable[Collection[IpAddress]]]
"""Tells who is connecting, where that matters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Activation:
    sa: IkeSa
    message_id_initiator: int
    is_passive: bool
    """False for one that is active already, and only gets the message ID."""


class Activator:
    """Activates batches of clients of one charon."""

    def __init__(self, sender: HaSender) -> None:
        self._sender = sender
        self._proven_count = 0
        """So many segments charon has for certain: a flip worked."""

    async def activate(
        self,
        activations: Sequence[Activation],
        *,
        wire_formats: Sequence[WireFormat],
        segment_count: int,
        other_clients: Iterable[IpAddress],
        other_passive: Sequence[IkeSa] = (),
        connecting: Connecting,
        listing: CharonListing,
        has_named_segments: bool = False,
    ) -> dict[IkeSpis, IkeDaemonError]:
        """Set message IDs, and activate the passive ones with one flip. Return why for those that stay so.

        Args:
            wire_formats: one of which charon speaks.
            segment_count: as charon has it.
            other_clients: addresses of clients in charon that are not to be touched.
            other_passive: of these, IKE_SAs that are to stay passive.
            connecting: tells the addresses of clients whose IKE_SAs a flip would destroy.
            has_named_segments: charon said itself how many it has.

        Raises:
            CharonUnavailableError: charon is not there or does not read; some may be active.
        """
        message_ids = [message_id_message(each.sa, each.message_id_initiator) for each in activations]
        await self._send(message_ids, wire_formats)
        sas = [each.sa for each in activations if each.is_passive]
        if not sas:
            return {}
        clients = tuple(islice(other_clients, _SAMPLE))
        for _ in range(_FLIPS_MAX):
            await self._flip_only(
                sas,
                clients,
                other_passive,
                connecting,
                segment_count=segment_count,
                wire_formats=wire_formats,
            )
            # A listing is dear, and others wait for charon meanwhile: to see one flip that worked is enough.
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
        connecting: Connecting,
        *,
        segment_count: int,
        wire_formats: Sequence[WireFormat],
    ) -> None:
        """Flip a segment with nobody but these IKE_SAs, as far as there is one."""
        deadline_s = trio.current_time() + SET_UPS_WAIT_S
        segment = 0
        lent = list(sas)
        try:
            while True:
                # Asked again when all is ready: the less time until the flip, the fewer begin to connect.
                set_ups = await connecting()
                busy = _by_segment(set_ups, segment_count)
                if segment and not busy[segment]:
                    break
                segment = quietest_segment(clients, segment_count=segment_count, connecting=set_ups)
                if not busy[segment]:
                    await self._lend_addresses(sas, segment, segment_count, wire_formats)
                elif trio.current_time() < deadline_s:
                    await trio.sleep(SET_UPS_POLL_S)
                else:
                    logger.warning(
                        "activating an HA segment while new clients are connecting in it: charon drops "
                        "those connection attempts"
                    )
                    await self._lend_addresses(sas, segment, segment_count, wire_formats)
                    break
            in_the_way = [
                sa for sa in passive if segment_of(sa.remote.address, segment_count=segment_count) == segment
            ]
            if in_the_way and segment_count > 1:
                lent += in_the_way
                await self._lend_addresses(
                    in_the_way, segment % segment_count + 1, segment_count, wire_formats
                )
            await self._flip(segment, wire_formats)
        finally:
            # An IKE_SA must not be left with an address that is not its client's.
            with trio.CancelScope(shield=True):
                await self._send([remote_address_message(sa, sa.remote) for sa in lent], wire_formats)

    async def _lend_addresses(
        self, sas: Sequence[IkeSa], segment: int, segment_count: int, wire_formats: Sequence[WireFormat]
    ) -> None:
        """Move IKE_SAs into a segment."""
        borrowed = borrowed_address(segment, segment_count=segment_count)
        lent = (remote_address_message(sa, Endpoint(address=borrowed, port=sa.remote.port)) for sa in sas)
        await self._send(list(lent), wire_formats)

    async def _flip(self, segment: int, wire_formats: Sequence[WireFormat]) -> None:
        take, drop = segment_flip_messages(segment)
        # Between the two, charon ignores the clients of the segment: nothing may come between.
        with trio.CancelScope(shield=True):
            delivery = await self._sender.send_until_read(encode_in_each((take, drop), wire_formats))
            if delivery is Delivery.UNKNOWN:
                await self._sender.send(encode_in_each((drop,), wire_formats) * _BLIND_REPEATS)

    async def _send(self, messages: Sequence[HaMessage], wire_formats: Sequence[WireFormat]) -> None:
        await self._sender.send_until_read(encode_in_each(messages, wire_formats))


def quietest_segment(
    clients: Iterable[IpAddress], *, segment_count: int, connecting: Iterable[IpAddress] = ()
) -> int:
    """Return the segment where the fewest connect, and of several the one with the fewest clients."""
    loads = _by_segment(clients, segment_count)
    set_ups = _by_segment(connecting, segment_count)
    return min(range(segment_count, 0, -1), key=lambda segment: (set_ups[segment], loads[segment]))


def _by_segment(addresses: Iterable[IpAddress], segment_count: int) -> Counter[int]:
    return Counter(segment_of(address, segment_count=segment_count) for address in addresses)
