"""Imports clients into charon, and verifies the import.

charon processes HA messages in order, in one thread, and acknowledges none. The importer therefore sends no
more than charon's receive buffer holds, checks the kernel's drop counter, and falls back to a VICI listing if
the counter is not visible.

After a loss, the affected clients are deleted before they are sent again. Otherwise charon would have two
entries for one IKE_SA, and the failure of the second would remove the kernel SAs of the first.
"""

import logging
import os
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace

import trio

from gossipsa.backends.decoys import with_decoy_keys
from gossipsa.backends.ike_daemon import Answer
from gossipsa.backends.strongswan.errors import CharonRefusedError, CharonUnavailableError
from gossipsa.backends.strongswan.ha.ha_codec import encode_in_each
from gossipsa.backends.strongswan.ha.ha_sender import BURST_DATAGRAMS, HaDelivery, HaSender
from gossipsa.backends.strongswan.importing.import_datagrams import ImportDatagrams, import_datagrams
from gossipsa.backends.strongswan.importing.import_plan import delete_messages, message_id_message
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.importing.stand_ins import StandIns
from gossipsa.backends.strongswan.importing.suitability import CharonCapabilities, check_client
from gossipsa.backends.strongswan.vici.sa_listing import ESTABLISHED, PASSIVE, ListedIkeSa
from gossipsa.ipsec.security_association import ClientState, IkeSpis

logger = logging.getLogger(__name__)

_TRIES_MAX = 3
_MANY = 16
_LISTINGS_MAX = 4
_LISTING_PAUSE_S = 0.01


@dataclass(frozen=True, slots=True, kw_only=True)
class _Prepared:
    """A client ready to be sent."""

    number: int
    """The client's index in the batch."""
    state: ClientState
    is_decoy: bool
    stand_ins: StandIns | None
    datagrams: ImportDatagrams


def _prepare(
    number: int,
    state: ClientState,
    capabilities: CharonCapabilities,
    stand_ins: StandIns | None,
    *,
    is_decoy: bool,
) -> _Prepared:
    sent = with_decoy_keys(state, os.urandom) if is_decoy else state
    datagrams = import_datagrams(
        sent, capabilities.formats, bytes_max=capabilities.message_bytes_max, stand_ins=stand_ins
    )
    if len(sent.ike_sas) < len(state.ike_sas):
        # charon may still have the client under a former IKE_SA.
        datagrams = replace(
            datagrams, deletes=tuple(encode_in_each(delete_messages(state), capabilities.formats))
        )
    if is_decoy and not (sent.ike_sa.message_id_initiator or sent.ike_sa.message_id_responder):
        # charon adds policies after SAs. Only by reading a further message does it show that they are there.
        barrier = encode_in_each([message_id_message(sent.ike_sa, 0)], capabilities.formats)
        datagrams = replace(datagrams, stages=((*datagrams.stages[0], *barrier),))
    return _Prepared(number=number, state=state, is_decoy=is_decoy, stand_ins=stand_ins, datagrams=datagrams)


class Importer:
    """Imports batches of clients into one charon."""

    def __init__(self, sender: HaSender) -> None:
        self._sender = sender

    async def install(
        self,
        states: Sequence[ClientState],
        *,
        capabilities: CharonCapabilities,
        listing: CharonListing,
        decoys: Container[int] = (),
        stand_ins: StandIns | None = None,
    ) -> tuple[Answer, ...]:
        """Import clients as passive IKE_SAs. Each state must already have this gateway's local address.

        Args:
            decoys: the indexes of the clients that get decoy keys.
        """
        answers: list[Answer] = [None] * len(states)
        prepared = []
        for number, state in enumerate(states):
            try:
                check_client(state, capabilities)
                prepared.append(_prepare(number, state, capabilities, stand_ins, is_decoy=number in decoys))
            except CharonRefusedError as error:
                answers[number] = error
        done = 0
        all_read = True
        try:
            for chunk in _chunks(prepared):
                all_read &= await self._install_chunk(chunk, capabilities, listing)
                done += len(chunk)
        except CharonUnavailableError as error:
            for client in prepared[done:]:
                answers[client.number] = error
        await self._verify(prepared[:done], answers, listing, all_read=all_read)
        return tuple(answers)

    async def _install_chunk(
        self, chunk: Sequence[_Prepared], capabilities: CharonCapabilities, listing: CharonListing
    ) -> bool:
        """Send a few clients; return whether charon is known to have read everything."""
        for attempt in range(_TRIES_MAX):
            delivery = await self._send_stages(chunk, listing)
            if delivery is not HaDelivery.LOST:
                return delivery is HaDelivery.READ
            logger.warning(
                "charon's HA receive buffer was full during an import (clients: %d, attempt: %d)",
                len(chunk),
                attempt + 1,
            )
            # Each attempt counts from zero, so it needs new decoy keys.
            chunk = [
                _prepare(each.number, each.state, capabilities, each.stand_ins, is_decoy=each.is_decoy)
                for each in chunk
            ]
        raise CharonUnavailableError("charon's HA receive buffer is full")

    async def _send_stages(self, chunk: Sequence[_Prepared], listing: CharonListing) -> HaDelivery:
        datagrams = [data for client in chunk for data in client.datagrams.first]
        delivery = await self._sender.send(datagrams)
        going_on = list(chunk)
        for number in range(1, max(len(client.datagrams.stages) for client in chunk)):
            if delivery is HaDelivery.LOST:
                return delivery
            going_on = [client for client in going_on if number < len(client.datagrams.stages)]
            if delivery is HaDelivery.UNKNOWN:
                # charon crashes if the previous stage is missing. See `import_stages`.
                listed = await listing.ike_sas()
                going_on = [client for client in going_on if _has_stage(client, number - 1, listed)]
            next_delivery = await self._sender.send(
                [data for client in going_on for data in client.datagrams.stages[number]]
            )
            if next_delivery is not HaDelivery.READ:
                delivery = next_delivery
        return delivery

    async def _verify(
        self, sent: Sequence[_Prepared], answers: list[Answer], listing: CharonListing, *, all_read: bool
    ) -> None:
        """Wait until charon has processed the import, and record each failure in `answers`."""
        unverified = list(sent)
        if not sent:
            return
        try:
            if all_read:
                # Missing SAs are detected in the kernel. A listing would delay the clients, because charon
                # queries the kernel for each listed CHILD_SA.
                # Settling walks all IKE_SAs, and a decoy's last message only sets a message ID.
                if not all(client.is_decoy for client in sent) or (
                    len(sent) < _MANY and await listing.is_short()
                ):
                    await listing.settle()
                return
            for _ in range(_LISTINGS_MAX):
                listed = await listing.ike_sas()
                unverified = [client for client in unverified if _missing(client.state, listed)]
                if not unverified:
                    return
                await trio.sleep(_LISTING_PAUSE_S)
        except CharonUnavailableError as error:
            for client in unverified:
                answers[client.number] = error
            return
        for client in unverified:
            answers[client.number] = CharonRefusedError(_missing(client.state, listed))


def _chunks(prepared: Sequence[_Prepared]) -> list[list[_Prepared]]:
    """Split a batch into chunks that fit charon's receive buffer, so that a loss affects only one chunk."""
    chunks: list[list[_Prepared]] = []
    datagrams = 0
    for client in prepared:
        if not chunks or datagrams + client.datagrams.count > BURST_DATAGRAMS:
            chunks.append([])
            datagrams = 0
        chunks[-1].append(client)
        datagrams += client.datagrams.count
    return chunks


def _has_stage(client: _Prepared, number: int, listed: Mapping[IkeSpis, ListedIkeSa]) -> bool:
    found = listed.get(client.state.ike_sas[number].spis)
    return found is not None and found.state in (PASSIVE, ESTABLISHED)


def _missing(state: ClientState, listed: Mapping[IkeSpis, ListedIkeSa]) -> str:
    """Describe which of a client's SAs charon lacks. Returns "" if it has all of them."""
    found = listed.get(state.ike_sa.spis)
    if found is None:
        return "charon did not install the IKE_SA; see charon's log"
    if found.state not in (PASSIVE, ESTABLISHED):
        return f"charon left the IKE_SA in state {found.state}; see charon's log"
    wanted = {child.inbound_spi for child in state.children}
    lacking = wanted - {child.inbound_spi for child in found.children}
    if lacking:
        spis = ", ".join(f"{spi:08x}" for spi in sorted(lacking))
        return f"charon did not install CHILD_SAs with inbound SPI {spis}; see charon's log"
    return ""
