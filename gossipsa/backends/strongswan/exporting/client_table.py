"""Builds the state of each client from the HA messages of the local charon. No IO, no clock.

A client begins with the IKE_UPDATE that establishes its first IKE_SA, and ends with the IKE_DELETE of its
current one. In between, rekeys replace the IKE_SA:

- A rekey's IKE_ADD takes effect only with its IKE_UPDATE. If two rekeys collide, only the winner gets an
  IKE_UPDATE, and charon may announce the loser last.
- charon announces the deletion of the old IKE_SA just before the update of the new one. A deletion therefore
  waits briefly if a replacement is pending.
- CHILD_SAs survive the rekey, but their keys derive from the IKE_SA under which they were created. The table
  keeps that IKE_SA while such a CHILD_SA exists, although charon has deleted it.
- Half-open IKE_SAs are not reported. Each liveness probe from another gateway creates one, which charon
  deletes without having announced it, so deletions of unknown IKE_SAs are normal.
"""

import hashlib
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum, unique

import msgspec

from gossipsa.backends.strongswan.exporting.comparison import UNKNOWN_KEYS, moved
from gossipsa.backends.strongswan.exporting.lifetimes import EarlyLifetimes, Lifetimes, merged, spis_in
from gossipsa.backends.strongswan.ha.ha_attributes import CONDITION_PPK, Attribute, MessageType
from gossipsa.backends.strongswan.ha.ha_codec import HaMessage
from gossipsa.backends.strongswan.ha.sa_translation import (
    UncarriedChildError,
    child_sa_added,
    ike_sa_added,
    ike_sa_rekeyed_in_place,
    ike_sa_updated,
    rekeyed_spis_of,
    spis_of,
)
from gossipsa.core.model.inputs import ClientChanged, ClientDeleted
from gossipsa.core.replication.client_index import ClientIndex
from gossipsa.errors import CallerError, GossipsaError, PeerError
from gossipsa.identifiers import CLIENT_ID_BYTES, ClientId, Endpoint, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, IkeSa, IkeSpis, Uncarried

type ClientEvent = ClientChanged | ClientDeleted


@unique
class Neglected(Enum):
    """Why the table ignored a message or dropped an entry. Counted for metrics and logs."""

    UNKNOWN_IKE_SA = "ignored a message about an unknown IKE_SA"
    UNUSABLE = "ignored a message that is incomplete, or describes an SA that cannot fail over"
    TOO_MANY_CLIENTS = "ignored a client, because the client table is full"
    TOO_MANY_CHILDREN = "ignored a CHILD_SA, because its client has too many"
    TOO_MANY_HALF_OPEN = "too many half-open IKE_SAs; stopped tracking the oldest"
    TOO_MANY_GENERATIONS = "a client has too many IKE_SAs; stopped tracking the oldest and its CHILD_SAs"
    HALF_OPEN_EXPIRED = "stopped tracking an IKE_SA that was never established"


@dataclass(frozen=True, slots=True, kw_only=True)
class TableLimits:
    """Size and time limits of a `ClientTable`. Whatever a limit drops is counted in `neglected`."""

    clients_max: int = 200_000
    """More than one charon can serve. Each client takes a few kilobytes."""
    children_max: int = 256
    """CHILD_SAs per client, including those that were just rekeyed."""
    generations_max: int = 16
    """IKE_SAs per client: the current one, and replaced ones whose CHILD_SAs still exist."""
    half_open_max: int = 16_384
    """Half-open IKE_SAs, including rekeys in progress. Any host on the network can create them."""
    half_open_lifetime_ns: int = 300 * 10**9
    """By default, charon gives up a half-open IKE_SA after 30 s."""
    replacement_wait_ns: int = 10**9
    """How long the deletion of an IKE_SA waits for its pending replacement."""


def client_id_of(spis: IkeSpis) -> ClientId:
    """Return the id of the client whose first IKE_SA has these SPIs."""
    return ClientId(hashlib.blake2b(spis.initiator + spis.responder).digest()[:CLIENT_ID_BYTES])


@dataclass(slots=True, kw_only=True)
class _HalfOpen:
    """An IKE_SA that has keys but is not established yet."""

    sa: IkeSa
    replaces: IkeSpis | None
    is_rekeyed: bool
    """True if a rekey created the IKE_SA, even if the table does not know its predecessor."""
    since_ns: int
    children: list[ChildSa] = field(default_factory=list)
    uncarried: list[Uncarried] = field(default_factory=list)


@dataclass(slots=True, kw_only=True)
class _Client:
    id: ClientId
    sas: dict[IkeSpis, IkeSa]
    """In the order in which they were established."""
    current: IkeSpis
    gone: set[IkeSpis] = field(default_factory=set)
    """The entries of `sas` that charon has deleted."""
    children: dict[int, ChildSa] = field(default_factory=dict)
    """By inbound SPI."""
    uncarried: dict[int, Uncarried] = field(default_factory=dict)
    """By inbound SPI."""
    deleted: dict[int, None] = field(default_factory=dict)
    """Inbound SPIs of CHILD_SAs that charon deleted while the table did not know them."""
    replacements: list[IkeSpis] = field(default_factory=list)
    """IKE_SAs that rekeys created to replace the current one. They are pending while half-open."""
    revision: int = 0
    """The table's revision at the client's last change."""
    reauth_at_s: float | None = None
    lifetimes: Lifetimes = ()
    new_keys: frozenset[int] | None = None
    """After `take_up`: the outbound SPIs from later CHILD_ADDs. charon sends each of those only once."""
    packed: tuple[bytes, ...] = ()
    """Its keys in `ClientTable.by_address`."""

    def state(self) -> ClientState:
        alive = {child.ike_spis for child in self.children.values()}
        # A replaced IKE_SA carries no more requests, unless the client misses the response to its rekey.
        is_ours = self.sas[self.current].we_initiated
        older = tuple(
            msgspec.structs.replace(
                sa, message_id_initiator=0 if is_ours else sa.message_id_initiator, message_id_responder=0
            )
            for spis, sa in self.sas.items()
            if spis in alive and spis != self.current
        )
        return ClientState(
            ike_sas=(*older, self.sas[self.current]),
            children=tuple(self.children.values()),
            uncarried=tuple(self.uncarried.values()),
        )


class ClientTable:
    """The clients of one charon.

    Attributes:
        revision: rises with each change of a client, except those of message IDs that charon reports.
        newcomers: the clients that were added, until their reader takes them out.
    """

    def __init__(self, *, limits: TableLimits | None = None) -> None:
        self._limits = limits or TableLimits()
        self._clients: dict[ClientId, _Client] = {}
        self.by_address: ClientIndex[bytes] = ClientIndex()
        """The clients by packed virtual IP."""
        self._early = EarlyLifetimes()
        self._by_spis: dict[IkeSpis, _Client] = {}
        self._half_open: dict[IkeSpis, _HalfOpen] = {}
        self._waiting: dict[ClientId, int] = {}
        self.revision = 0
        self.newcomers: set[ClientId] = set()
        self.neglected: Counter[Neglected] = Counter()
        self._handlers: dict[MessageType, Callable[[IkeSpis, HaMessage, int], tuple[ClientEvent, ...]]] = {
            MessageType.IKE_ADD: self._ike_add,
            MessageType.IKE_UPDATE: self._ike_update,
            MessageType.IKE_MID_INITIATOR: self._message_id,
            MessageType.IKE_MID_RESPONDER: self._message_id,
            MessageType.IKE_DELETE: self._ike_delete,
            MessageType.CHILD_ADD: self._child_add,
            MessageType.CHILD_DELETE: self._child_delete,
        }

    @property
    def client_count(self) -> int:
        return len(self._clients)

    def clients(self) -> tuple[ClientId, ...]:
        """Return the IDs of all clients, oldest first."""
        return tuple(self._clients)

    def state(self, client: ClientId) -> ClientState | None:
        """Return the state of a client, or None if it is unknown."""
        found = self._clients.get(client)
        return None if found is None else found.state()

    def report(self, client: ClientId) -> ClientChanged:
        """Return an event with the current state of a known client."""
        found = self._clients[client]
        state = found.state()
        if early := self._early.take(found.current):
            found.lifetimes = merged(found.lifetimes, early, state)
        return ClientChanged(client, state, new_keys=found.new_keys, lifetimes=found.lifetimes)

    def ike_sa_of(self, client: ClientId) -> IkeSpis | None:
        """Return the SPIs of a client's current IKE_SA, or None if the client is unknown."""
        found = self._clients.get(client)
        return None if found is None else found.current

    def ike_sas(self) -> frozenset[IkeSpis]:
        """Return the SPIs of all clients' IKE_SAs, including replaced ones."""
        return frozenset(self._by_spis)

    def remote_addresses(self, *, without: Collection[ClientId]) -> Iterator[IpAddress]:
        """Yield the remote address of every client that is not in `without`, the newest first."""
        for client in reversed(self._clients.values()):
            if client.id not in without:
                yield client.sas[client.current].remote.address

    def logins(self) -> dict[IkeSpis, IpAddress]:
        """Return the remote addresses of the half-open IKE_SAs that charon has announced, except rekeys."""
        return {spis: it.sa.remote.address for spis, it in self._half_open.items() if not it.is_rekeyed}

    def forget_half_open(self) -> None:
        """Drop the half-open IKE_SAs of a charon that has died."""
        self._half_open.clear()

    def client_of(self, spis: IkeSpis) -> ClientId | None:
        """Return the client to which a current or replaced IKE_SA belongs."""
        found = self._by_spis.get(spis)
        return None if found is None else found.id

    def predecessor(self, spis: IkeSpis | None) -> IkeSa | None:
        """Return the client's IKE_SA that a half-open one is about to replace."""
        half_open = self._half_open.get(spis) if spis else None
        if half_open is None or half_open.replaces not in self._by_spis:
            return None
        return self._by_spis[half_open.replaces].sas[half_open.replaces]

    def unknown_predecessor(self, spis: IkeSpis | None) -> IkeSpis | None:
        """Return the IKE_SA that a half-open one is about to replace, unless that belongs to a client."""
        half_open = self._half_open.get(spis) if spis else None
        return None if half_open is None or half_open.replaces in self._by_spis else half_open.replaces

    def has_changed(self, client: ClientId, *, since: int) -> bool:
        """True if a listing that began at the revision `since` may be older than this client's entry."""
        return self._clients[client].revision > since

    def reauth_at_s(self, client: ClientId) -> float | None:
        """Return the client's deadline from `note_reauth`; None if it has none since it was adopted."""
        found = self._clients.get(client)
        return None if found is None else found.reauth_at_s

    def note_reauth(self, spis: IkeSpis, at_s: float) -> None:
        """Note when charon wants the client of this IKE_SA to reauthenticate."""
        if (found := self._by_spis.get(spis)) is not None:
            found.reauth_at_s = at_s

    def note_lifetimes(self, spis: IkeSpis, listed: Lifetimes) -> ClientId | None:
        """Note the deadlines of an IKE_SA and its CHILD_SAs. Return the client if its `report` has news."""
        if (found := self._by_spis.get(spis)) is None:
            self._early.keep(spis, listed)
        elif new := {each.spi for each in listed} - {each.spi for each in found.lifetimes}:
            state = found.state()
            found.lifetimes = merged(found.lifetimes, listed, state)
            if new & spis_in(state):
                return found.id
        return None

    def amend(self, client: ClientId, state: ClientState) -> tuple[ClientEvent, ...]:
        """Replace a client's state with a corrected one that has the same IKE_SAs."""
        found = self._clients[client]
        if state == found.state():
            return ()
        found.sas.update((sa.spis, sa) for sa in state.ike_sas)
        found.children = {child.inbound_spi: child for child in state.children}
        found.uncarried = {part.inbound_spi: part for part in state.uncarried}
        return (self._changed(found),)

    def handle(self, message: HaMessage, *, now_ns: int) -> tuple[ClientEvent, ...]:
        """Apply one HA message from charon and return the resulting events. Never raises."""
        handler = self._handlers.get(message.type)
        if handler is None:
            return ()
        spis = spis_of(message)
        if spis is None:
            self.neglected[Neglected.UNUSABLE] += 1
            return ()
        return handler(spis, message, now_ns)

    def adopt(self, client: ClientId, state: ClientState) -> None:
        """Track a client that was imported into charon, or that an earlier gossipsa instance tracked.

        Replaces any entries that the table has for the client's IKE_SAs.

        Raises:
            CallerError: the state has no IKE_SA, or the table is full.
        """
        if not state.ike_sas:
            raise CallerError("cannot track a client that has no IKE_SA")
        self.forget(client)
        for sa in state.ike_sas:
            other = self._by_spis.get(sa.spis)
            if other is not None:
                self._remove(other)
            self._half_open.pop(sa.spis, None)
        if len(self._clients) >= self._limits.clients_max:
            raise CallerError(f"the client table is full ({self._limits.clients_max} clients)")
        adopted = _Client(
            id=client,
            sas={sa.spis: sa for sa in state.ike_sas},
            current=state.ike_sa.spis,
            gone={sa.spis for sa in state.ike_sas[:-1]},
            children={child.inbound_spi: child for child in state.children},
            uncarried={child.inbound_spi: child for child in state.uncarried},
        )
        self._clients[client] = adopted
        self.newcomers.add(client)
        self._touch(adopted)
        for spis in adopted.sas:
            self._by_spis[spis] = adopted
        self._enforce_bounds(adopted)

    def take_up(self, client: ClientId, state: ClientState) -> None:
        """Like `adopt`, for a client of an earlier gossipsa instance, but keep what charon has reported.

        charon may already have reported the client in a resync. That information is newer than `state`.

        Raises:
            CallerError: the state has no IKE_SA, or the table is full.
        """
        told = self._by_spis.get(state.ike_sa.spis) if state.ike_sas else None
        self.adopt(client, state)
        found = self._clients[client]
        found.new_keys = frozenset()
        if told is None:
            return
        for spis, sa in told.sas.items():
            known = found.sas.get(spis)
            if known is None:
                found.sas[spis], self._by_spis[spis] = sa, found
            else:
                found.sas[spis] = _with_message_ids_of(known, sa)
        found.current = told.current
        self._index(found, found.sas[found.current].virtual_addresses)
        found.gone |= told.gone
        found.replacements = told.replacements
        for inbound_spi in told.deleted:
            found.children.pop(inbound_spi, None)
            found.uncarried.pop(inbound_spi, None)
        found.children |= told.children
        for spi, part in told.uncarried.items():
            if part.what != UNKNOWN_KEYS or spi not in found.children:
                found.uncarried[spi] = part
        self._enforce_bounds(found)

    def set_message_id(self, client: ClientId, number: int) -> None:
        """Note the ID of a passive client's first request, which may be below the imported one."""
        if (found := self._clients.get(client)) is not None:
            sa = found.sas[found.current]
            found.sas[sa.spis] = msgspec.structs.replace(sa, message_id_initiator=number)
            self._touch(found)

    def forget(self, client: ClientId) -> None:
        """Stop tracking a client, without an event."""
        found = self._clients.get(client)
        if found is not None:
            self._remove(found)

    def endpoints_changed(
        self, spis: IkeSpis, *, local: Endpoint, remote: Endpoint, nat: int | None = None
    ) -> tuple[ClientEvent, ...]:
        """Record an IKE_SA's new addresses and NAT conditions, which HA messages never report."""
        client = self._by_spis.get(spis)
        if client is None:
            half_open = self._half_open.get(spis)
            if half_open is not None:
                half_open.sa = msgspec.structs.replace(half_open.sa, local=local, remote=remote)
            return ()
        if spis == client.current and spis not in client.gone:
            return self.amend(client.id, moved(client.state(), local=local, remote=remote, nat=nat))
        return self._replace(client, msgspec.structs.replace(client.sas[spis], local=local, remote=remote))

    def ike_sa_lost(self, spis: IkeSpis, *, now_ns: int) -> tuple[ClientEvent, ...]:
        """Record that charon has deleted an IKE_SA. Equivalent to an IKE_DELETE."""
        if self._half_open.pop(spis, None) is not None:
            return ()
        client = self._by_spis.get(spis)
        if client is None or spis in client.gone:
            self.neglected[Neglected.UNKNOWN_IKE_SA] += 1
            return ()
        client.gone.add(spis)
        if spis != client.current:
            self._prune(client)
            return ()
        siblings = [other for other in client.sas if other not in client.gone]
        if siblings:
            client.current = siblings[-1]
            return (self._changed(client),)
        if any(replacement in self._half_open for replacement in client.replacements):
            self._waiting[client.id] = now_ns + self._limits.replacement_wait_ns
            return ()
        self._remove(client)
        return (ClientDeleted(client.id),)

    def cannot_be_carried(self, spis: IkeSpis, part: Uncarried) -> tuple[ClientEvent, ...]:
        """Record a part of a client, such as an unsupported CHILD_SA, that cannot fail over."""
        client, half_open = self._by_spis.get(spis), self._half_open.get(spis)
        if half_open is not None and len(half_open.uncarried) < self._limits.children_max:
            half_open.uncarried.append(part)
        if client is None or len(client.uncarried) >= self._limits.children_max:
            return ()
        if client.uncarried.get(part.inbound_spi) == part:
            return ()
        client.uncarried[part.inbound_spi] = part
        return (self._changed(client),)

    def child_gone(self, spis: IkeSpis, inbound_spi: int) -> tuple[ClientEvent, ...]:
        """Record the deletion of a CHILD_SA."""
        client = self._by_spis.get(spis)
        if client is None:
            self.neglected[Neglected.UNKNOWN_IKE_SA] += 1
            return ()
        if not inbound_spi:
            return ()
        # The CHILD_SA may be in either dictionary.
        known = (client.children.pop(inbound_spi, None), client.uncarried.pop(inbound_spi, None))
        if known == (None, None):
            if len(client.deleted) < self._limits.children_max:
                client.deleted[inbound_spi] = None
            return ()
        self._prune(client)
        return (self._changed(client),)

    def next_deadline_ns(self) -> int | None:
        """Return when `expire` must next be called, or None if nothing is pending."""
        deadlines = list(self._waiting.values())
        for half_open in self._half_open.values():
            deadlines.append(half_open.since_ns + self._limits.half_open_lifetime_ns)
            break
        return min(deadlines, default=None)

    def expire(self, *, now_ns: int) -> tuple[ClientEvent, ...]:
        """Drop expired half-open IKE_SAs, and clients whose replacement IKE_SA was not established."""
        while self._half_open:
            spis, oldest = next(iter(self._half_open.items()))
            if oldest.since_ns + self._limits.half_open_lifetime_ns > now_ns:
                break
            del self._half_open[spis]
            self.neglected[Neglected.HALF_OPEN_EXPIRED] += 1
        events = []
        for client in [client for client, due_ns in self._waiting.items() if due_ns <= now_ns]:
            self._remove(self._clients[client])
            events.append(ClientDeleted(client))
        return tuple(events)

    def _ike_add(self, spis: IkeSpis, message: HaMessage, now_ns: int) -> tuple[ClientEvent, ...]:
        if spis in self._by_spis:
            # charon repeats IKE_ADD after a RESYNC. The keys of an established IKE_SA do not change.
            return ()
        known = self._half_open.get(spis)
        try:
            if known is not None and message.number(Attribute.ALG_ENCR) is None:
                known.sa = ike_sa_rekeyed_in_place(known.sa, message)
                return ()
            sa = ike_sa_added(message)
        except GossipsaError:
            self._half_open.pop(spis, None)
            self.neglected[Neglected.UNUSABLE] += 1
            return ()
        self._half_open.pop(spis, None)
        if len(self._half_open) >= self._limits.half_open_max:
            del self._half_open[next(iter(self._half_open))]
            self.neglected[Neglected.TOO_MANY_HALF_OPEN] += 1
        replaces = rekeyed_spis_of(message)
        self._half_open[spis] = _HalfOpen(
            sa=sa, replaces=replaces, is_rekeyed=sa.old_sk_d is not None, since_ns=now_ns
        )
        client = None if replaces is None else self._by_spis.get(replaces)
        if client is not None:
            client.replacements.append(spis)
            del client.replacements[: -self._limits.generations_max]
        return ()

    def _ike_update(self, spis: IkeSpis, message: HaMessage, now_ns: int) -> tuple[ClientEvent, ...]:
        client = self._by_spis.get(spis)
        if client is not None:
            return self._replace(client, ike_sa_updated(client.sas[spis], message))
        half_open = self._half_open.get(spis)
        if half_open is None:
            self.neglected[Neglected.UNKNOWN_IKE_SA] += 1
            return ()
        half_open.sa = ike_sa_updated(half_open.sa, message)
        if not half_open.sa.established:
            return ()
        del self._half_open[spis]
        return self._establish(half_open)

    def _establish(self, half_open: _HalfOpen) -> tuple[ClientEvent, ...]:
        sa = half_open.sa
        client = None if half_open.replaces is None else self._by_spis.get(half_open.replaces)
        if client is None:
            if len(self._clients) >= self._limits.clients_max:
                self.neglected[Neglected.TOO_MANY_CLIENTS] += 1
                return ()
            if sa.conditions & CONDITION_PPK and not half_open.is_rekeyed:
                sa = msgspec.structs.replace(sa, is_sk_d_known=False)
            client = _Client(id=self._free_id(sa.spis), sas={sa.spis: sa}, current=sa.spis)
            self._clients[client.id] = client
            self.newcomers.add(client.id)
        else:
            assert half_open.replaces is not None
            if not sa.virtual_addresses:
                # Virtual IPs are assigned once, in IKE_AUTH. The new IKE_SA inherits them implicitly.
                addresses = client.sas[half_open.replaces].virtual_addresses
                sa = msgspec.structs.replace(sa, virtual_addresses=addresses)
            client.sas[sa.spis] = sa
            client.current = sa.spis
            client.gone.add(half_open.replaces)
            client.replacements.clear()
            self._waiting.pop(client.id, None)
        self._by_spis[sa.spis] = client
        for child in half_open.children:
            client.children[child.inbound_spi] = child
        for uncarried in half_open.uncarried:
            client.uncarried[uncarried.inbound_spi] = uncarried
        self._enforce_bounds(client)
        return (self._changed(client),)

    def _free_id(self, spis: IkeSpis) -> ClientId:
        client = client_id_of(spis)
        # SPIs are random, but a pair could recur while its first client exists. Keep both clients.
        while client in self._clients:
            client = ClientId(hashlib.blake2b(client).digest()[:CLIENT_ID_BYTES])
        return client

    def _message_id(self, spis: IkeSpis, message: HaMessage, now_ns: int) -> tuple[ClientEvent, ...]:
        number = message.number(Attribute.MID)
        client = self._by_spis.get(spis)
        half_open = self._half_open.get(spis)
        if number is None:
            self.neglected[Neglected.UNUSABLE] += 1
            return ()
        is_initiator = message.type is MessageType.IKE_MID_INITIATOR
        if client is not None:
            revision = client.revision
            events = self._replace(
                client, _with_message_id(client.sas[spis], number, is_initiator=is_initiator)
            )
            client.revision = revision
            return events
        if half_open is not None:
            half_open.sa = _with_message_id(half_open.sa, number, is_initiator=is_initiator)
            return ()
        self.neglected[Neglected.UNKNOWN_IKE_SA] += 1
        return ()

    def _ike_delete(self, spis: IkeSpis, message: HaMessage, now_ns: int) -> tuple[ClientEvent, ...]:
        return self.ike_sa_lost(spis, now_ns=now_ns)

    def _child_add(self, spis: IkeSpis, message: HaMessage, now_ns: int) -> tuple[ClientEvent, ...]:
        try:
            child = child_sa_added(message)
        except UncarriedChildError as error:
            return self.cannot_be_carried(spis, error.child)
        except PeerError:
            self.neglected[Neglected.UNUSABLE] += 1
            return ()
        client = self._by_spis.get(spis)
        if client is not None:
            client.children[child.inbound_spi] = child
            if client.new_keys is not None:
                current = {each.outbound_spi for each in client.children.values()}
                client.new_keys = (client.new_keys & current) | {child.outbound_spi}
            if (part := client.uncarried.get(child.inbound_spi)) and part.is_discrepancy:
                del client.uncarried[child.inbound_spi]
            self._enforce_bounds(client)
            return (self._changed(client),)
        half_open = self._half_open.get(spis)
        if half_open is None:
            self.neglected[Neglected.UNKNOWN_IKE_SA] += 1
        elif len(half_open.children) >= self._limits.children_max:
            self.neglected[Neglected.TOO_MANY_CHILDREN] += 1
        else:
            half_open.children.append(child)
        return ()

    def _child_delete(self, spis: IkeSpis, message: HaMessage, now_ns: int) -> tuple[ClientEvent, ...]:
        # charon reports a failed rekey as the deletion of SPI 0.
        return self.child_gone(spis, message.number(Attribute.INBOUND_SPI) or 0)

    def _replace(self, client: _Client, sa: IkeSa) -> tuple[ClientEvent, ...]:
        """Store an updated IKE_SA, and return an event if the client's current IKE_SA changed."""
        if sa.spis in client.gone:
            return ()
        before = client.sas[sa.spis]
        client.sas[sa.spis] = sa
        return (self._changed(client),) if sa != before and sa.spis == client.current else ()

    def _touch(self, client: _Client) -> None:
        client.revision = self.revision = self.revision + 1
        self._index(client, client.sas[client.current].virtual_addresses)

    def _index(self, client: _Client, addresses: Iterable[IpAddress]) -> None:
        before, client.packed = client.packed, tuple({each.packed: None for each in addresses})
        self.by_address.replace(client.id, before, client.packed)

    def _changed(self, client: _Client) -> ClientChanged:
        self._touch(client)
        self._prune(client)
        return self.report(client.id)

    def _prune(self, client: _Client) -> None:
        """Drop replaced IKE_SAs that have no CHILD_SA left."""
        alive = {child.ike_spis for child in client.children.values()}
        self._drop_sas(client, [spis for spis in client.gone if spis not in alive and spis != client.current])

    def _enforce_bounds(self, client: _Client) -> None:
        self._prune(client)
        while len(client.sas) > self._limits.generations_max:
            oldest = next(spis for spis in client.sas if spis != client.current)
            for child in [child for child in client.children.values() if child.ike_spis == oldest]:
                del client.children[child.inbound_spi]
            self._drop_sas(client, [oldest])
            self.neglected[Neglected.TOO_MANY_GENERATIONS] += 1
        while len(client.children) > self._limits.children_max:
            del client.children[next(iter(client.children))]
            self.neglected[Neglected.TOO_MANY_CHILDREN] += 1

    def _drop_sas(self, client: _Client, dropped: Iterable[IkeSpis]) -> None:
        for spis in dropped:
            del client.sas[spis]
            del self._by_spis[spis]
            client.gone.discard(spis)

    def _remove(self, client: _Client) -> None:
        del self._clients[client.id]
        self.newcomers.discard(client.id)
        self._index(client, ())
        self._waiting.pop(client.id, None)
        for spis in client.sas:
            del self._by_spis[spis]


def _with_message_ids_of(sa: IkeSa, other: IkeSa) -> IkeSa:
    sa = _with_message_id(sa, other.message_id_initiator, is_initiator=True)
    return _with_message_id(sa, other.message_id_responder, is_initiator=False)


def _with_message_id(sa: IkeSa, number: int, *, is_initiator: bool) -> IkeSa:
    # charon's threads may send out of order, and a message ID never decreases.
    if is_initiator:
        return msgspec.structs.replace(sa, message_id_initiator=max(sa.message_id_initiator, number))
    return msgspec.structs.replace(sa, message_id_responder=max(sa.message_id_responder, number))
