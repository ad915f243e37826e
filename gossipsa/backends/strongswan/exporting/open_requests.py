"""Follows charon's unanswered requests, of which HA messages report only the message IDs.

Two of them must not get lost when gossipsa sets a message ID or moves the client. charon never resumes a
DELETE or a rekey of the IKE_SA (task_manager_v2.c, `initiate`), and reports a deletion only when it is over.
So gossipsa lists each IKE_SA whose request stays unanswered, and completes a deletion that it finds.
"""

import logging
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import dataclass

import trio

from gossipsa.backends.strongswan.errors import CharonRefusedError
from gossipsa.backends.strongswan.importing.listing import CharonListing
from gossipsa.backends.strongswan.settings import CharonSettings
from gossipsa.backends.strongswan.vici.sa_listing import ListedIkeSa
from gossipsa.backends.strongswan.vici.vici import ViciCommands
from gossipsa.errors import IkeDaemonError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.header import Header
from gossipsa.ikev2.registry import ExchangeType
from gossipsa.ipsec.security_association import IkeSpis
lazy from gossipsa.backends.strongswan.exporting.follower import CharonFollower

logger = logging.getLogger(__name__)

OVERDUE_S = 0.5
"""A client that is awake answers within this time. It is also the shortest interval between listings."""
_READ_S = 2.0
"""Even a busy charon has read a response by then."""
_SHARE = 0.02
"""The largest share of time that these listings may take."""
_SETTLE_S, _FEW_CLIENTS = 0.5, 256
"""How long a change waits for a listing, and up to how many clients that may be a full one."""


@dataclass(slots=True)
class _Request:
    spis: IkeSpis
    message_id: int
    sent_s: float
    is_deleting: bool = False
    is_uninterruptible: bool = False
    replaced: frozenset[int] = frozenset()
    """The inbound SPIs of the replaced CHILD_SAs that stay in the record until the response."""


class OpenRequests:
    """Idle unless `is_followed` is set, by a caller that passes the clients' messages to `hear`."""

    def __init__(self, follower: CharonFollower, settings: CharonSettings) -> None:
        self._follower, self._table, self._settings = follower, follower.table, settings
        self._open: dict[ClientId, _Request] = {}
        self._early: dict[ClientId, tuple[IkeSpis, int]] = {}
        """Responses that have overtaken the report of their request."""
        self._rekeying: dict[ClientId, _Request] = {}
        """Rekeys that were just answered, with that time. gossipsa can see a response before charon does."""
        self._numbers: dict[ClientId, str] = {}
        """charon's unique IDs, by which single IKE_SAs are listed. A rekey outdates them."""
        self.is_followed = False

    def sent(self, client: ClientId, spis: IkeSpis, message_id: int) -> None:
        known = self._open.get(client)
        if known is not None and known.is_deleting:
            known.message_id = message_id
        elif self._early.pop(client, None) == (spis, message_id):
            self._open.pop(client, None)
        elif self.is_followed:
            self._open[client] = _Request(spis, message_id, trio.current_time())

    def hear(self, header: Header) -> None:
        """A forged response can only postpone the listing, or a change of the message IDs."""
        spis = IkeSpis(header.spi_i, header.spi_r)
        self._follower.deletions.hear(header)
        if header.is_response and (client := self._table.client_of(spis)) is not None:
            request = self._open.get(client)
            if header.exchange == ExchangeType.CREATE_CHILD_SA:
                self._rekeying[client] = _Request(spis, header.message_id, trio.current_time())
            if request is None or (request.spis, request.message_id) != (spis, header.message_id):
                self._early[client] = (spis, header.message_id)
            elif not request.is_deleting:
                del self._open[client]
                self._forget_children(spis, request.replaced)

    def forget_child(self, client: ClientId, inbound_spi: int) -> None:
        """Report a replaced CHILD_SA as gone, once the client has answered the DELETE that ends the rekey.

        Until it gets that DELETE, a client may still send with the replaced CHILD_SA.
        """
        if (request := self._open.get(client)) is not None:
            request.replaced |= {inbound_spi}
        elif (spis := self._table.ike_sa_of(client)) is not None:
            self._forget_children(spis, (inbound_spi,))

    def _forget_children(self, spis: IkeSpis, inbound_spis: Iterable[int]) -> None:
        for inbound_spi in inbound_spis:
            for event in self._table.child_gone(spis, inbound_spi):
                self._follower.outbox.put(event)

    def listed(self, client: ClientId, sa: ListedIkeSa, *, message_id: int) -> None:
        """Find the requests from before this instance, and the deletions that an earlier version aborted."""
        self._numbers[client] = sa.unique_id
        if self.is_followed and (sa.is_asking or sa.is_deleting):
            self._open.setdefault(client, _Request(sa.spis, message_id, trio.current_time() - OVERDUE_S))

    def close(self, client: ClientId) -> int | None:
        """Forget a client that charon no longer has, and return the ID of its unanswered request."""
        self._numbers.pop(client, None)
        request = self._open.pop(client, None)
        return request.message_id if request else None

    def is_deleting(self, client: ClientId) -> bool:
        return client in self._open and self._open[client].is_deleting

    def is_uninterruptible(self, client: ClientId) -> bool:
        """True if setting a message ID would leave the IKE_SA unusable. Call `settle` first."""
        return client in self._open and self._open[client].is_uninterruptible

    def has_unread_rekey(self, client: ClientId) -> bool:
        """True if charon may have yet to read the response to its rekey. A skip would make it ignore that."""
        rekey = self._rekeying.get(client)
        if rekey and trio.current_time() - rekey.sent_s < _READ_S and (state := self._table.state(client)):
            ike_sa = state.ike_sa
            # A completed rekey changes the IKE_SA, or is followed by a DELETE.
            return (ike_sa.spis, ike_sa.message_id_initiator) == (rekey.spis, rekey.message_id + 1)
        return False

    async def settle(self, clients: Iterable[ClientId]) -> None:
        """Look at the open requests of clients that are about to be changed, if charon answers."""
        if (
            self.is_followed
            and self._follower.is_up
            and (held := list(filter(self._table.ike_sa_of, clients)))
        ):
            await self._follower.catch_up()
            with trio.move_on_after(_SETTLE_S):
                # charon can begin a DELETE during a listing, and would not report it after the change.
                listed: dict[ClientId, _Request] = {}
                while new := {c: it for c in held if (it := self._open.get(c)) and it is not listed.get(c)}:
                    listed |= new
                    await self._list(new, may_list_all=self._table.client_count <= _FEW_CLIENTS)
                    await self._follower.catch_up()

    async def deleting_children(self, clients: Iterable[ClientId]) -> set[ClientId]:
        """Return those of the clients for which a DELETE of a CHILD_SA is open, or whose IKE_SA is gone."""
        wanted = {spis: client for client in clients if (spis := self._table.ike_sa_of(client))}
        path, timeout_ns = self._settings.vici_path, self._settings.command_timeout_ns
        with closing(ViciCommands(path, timeout_ns=timeout_ns)) as commands:
            listing, listed = CharonListing(commands, listing_sas_max=0), {}
            for client in wanted.values() if len(wanted) <= _FEW_CLIENTS else ():
                if number := self._numbers.get(client):
                    listed.update(await listing.ike_sas(unique_id=number))
            if wanted.keys() - listed.keys():
                listed = await listing.ike_sas()
        found = {wanted[spis] for spis in wanted.keys() & listed.keys() if listed[spis].is_deleting_child}
        return found | self._follower.deletions.clients

    async def run(self) -> None:
        pause_s = OVERDUE_S
        while True:
            await trio.sleep(pause_s)
            self._early.clear()
            began_s = trio.current_time()
            self._rekeying = {c: it for c, it in self._rekeying.items() if began_s - it.sent_s < _READ_S}
            if self._follower.is_up:
                # A DELETE can be queued behind an unanswered request at any time, without any report.
                overdue = [c for c, each in self._open.items() if began_s - each.sent_s >= OVERDUE_S]
                await self._list(overdue, may_list_all=not self._follower.changing.locked())
            # A stall of the host says nothing about the cost of a listing.
            took_s = min(trio.current_time() - began_s, self._table.client_count / 1_000)
            pause_s = max(OVERDUE_S, took_s / _SHARE)

    async def _list(self, clients: Iterable[ClientId], *, may_list_all: bool) -> None:
        if not (requests := {client: self._open[client] for client in clients if client in self._open}):
            return
        path, timeout_ns = self._settings.vici_path, self._settings.command_timeout_ns
        try:
            # On a connection of its own, so that no takeover queues behind it.
            with closing(ViciCommands(path, timeout_ns=timeout_ns)) as commands:
                listing = CharonListing(commands, listing_sas_max=0)
                for client, request in tuple(requests.items()):
                    number = self._numbers.get(client)
                    if number and (sa := (await listing.ike_sas(unique_id=number)).get(request.spis)):
                        await self._take(client, requests.pop(client), sa, commands)
                if requests and may_list_all:
                    listed = await listing.ike_sas()
                    current = ((each, self._table.ike_sa_of(each)) for each in self._table.clients())
                    self._numbers = {
                        c: listed[spis].unique_id for c, spis in current if spis and spis in listed
                    }
                    for client, request in requests.items():
                        await self._take(client, request, listed.get(request.spis), commands)
        except IkeDaemonError as error:
            logger.debug("cannot list charon's unanswered requests: %s", error)

    async def _take(
        self, client: ClientId, request: _Request, sa: ListedIkeSa | None, commands: ViciCommands
    ) -> None:
        await self._follower.catch_up()
        if self._open.get(client) is not request:
            return
        if sa is None or sa.spis != self._table.ike_sa_of(client) or not (sa.is_asking or sa.is_deleting):
            del self._open[client]
        elif sa.is_deleting:
            request.is_deleting = True
            with suppress(CharonRefusedError):
                await commands.request("terminate", {"ike-id": sa.unique_id, "force": "yes", "timeout": "-1"})
        else:
            # DELETING without a DELETE of its own is a reauthentication.
            request.is_uninterruptible = sa.state in ("REKEYING", "DELETING")
