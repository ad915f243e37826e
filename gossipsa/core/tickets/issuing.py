"""The owner's side of tickets: issues them to client agents, encrypted for the standbys.

Standbys are asked for keys only once a client wants a ticket. Tickets are not stored here: the agent says
which edition it has, and the same state and keys always give the same edition. ticketed_clients.py tracks
which clients have tickets.
"""

import hashlib
from collections.abc import Callable, Mapping

import msgspec

from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.failover.state.rekeying import Need, Rekeying
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.members import Members, path_delay_ns
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.ticket import (
    SALT_BYTES,
    SEED_BYTES,
    TicketKey,
    body_of,
    with_fitting_attachments,
    write_ticket,
)
from gossipsa.core.model.ticket_datagrams import (
    EDITION_BYTES,
    NONCE_BYTES,
    FetchTicket,
    Issued,
    Outdated,
    Place,
    TicketDatagram,
    channel_key,
    mark_of,
    open_sealed,
    seal,
)
from gossipsa.core.model.ticket_messages import AskForTicketKey, GiveTicketKey
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.tickets.given_keys import KEY_RENEWAL_NS
from gossipsa.core.tickets.ticketed_clients import TicketedClients
from gossipsa.core.timers import earliest
from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, Endpoint, GatewayInstance, GatewayName, Secret
from gossipsa.ikev2.sa_keys import child_keys_of
from gossipsa.wire.codec import encode
from gossipsa.wire.keyring import Keyring

GATEWAYS_MAX = 8
"""The most standbys for which a ticket is encrypted."""

_EDITION_KEY_BYTES = 32
_S = 1_000_000_000
_WANTED_NS = 300 * _S
"""How long keys are kept after the last fetch. Agents fetch at least once a minute."""
_CHOSEN_NS = 60 * _S
"""How long the choice of standbys is kept. Vacancies are filled sooner."""
_ASK_AGAIN_NS = 1 * _S
_ASK_AGAIN_MAX_NS = 60 * _S


class _Received(msgspec.Struct, frozen=True):
    key: TicketKey
    got_ns: int
    lifetime_ns: int

    @property
    def until_ns(self) -> int:
        return self.got_ns + self.lifetime_ns


class _KeyRequest:
    """A pending request for a gateway's first or next ticket key."""

    __slots__ = ("due_ns", "wait_ns")

    def __init__(self, now_ns: int) -> None:
        self.due_ns = now_ns
        self.wait_ns = _ASK_AGAIN_NS


class TicketOffice:
    """Obtains keys from the standbys, and issues tickets for our own clients."""

    def __init__(
        self,
        *,
        me: GatewayInstance,
        peers: Members,
        keyring: Keyring,
        contexts: ClientContexts,
        replicator: Replicator,
        rekeying: Rekeying,
        outbox: Outbox,
        entropy: Callable[[int], bytes],
    ) -> None:
        self._me = me
        self._peers = peers
        self._keyring = keyring
        self._contexts = contexts
        self._replicator = replicator
        self._outbox = outbox
        self._entropy = entropy
        self._edition_key = b""
        """Generated on first use."""
        self._wanted_ns: int | None = None
        """When a client last wanted a ticket."""
        self._chosen: tuple[GatewayName, ...] = ()
        """The standbys for tickets, nearest first."""
        self._chosen_ns: int | None = None
        self._keys: dict[GatewayName, _Received] = {}
        self._key_requests: dict[GatewayName, _KeyRequest] = {}
        self._fallback_keys: dict[GatewayName, _Received] = {}
        """Keys of the gateways that failed last. They are used if all have failed, since we may be the one
        that is cut off."""
        self._lost: _Received | None = None
        """The key of the gateway that was lost last, kept for `gateway_failed`."""
        self._givers: dict[GatewayName, bytes] = {}
        """Every gateway that has given us a key, with the public key of its mesh identity."""
        self._ticketed = TicketedClients(replicator)
        self._rekeying = rekeying

    def hear(self, datagram: TicketDatagram, source: Endpoint, destination: Endpoint, *, now_ns: int) -> None:
        """Answer a datagram if it is an authentic `FetchTicket` from the agent of one of our clients."""
        about = datagram.about
        context = self._contexts.ours(self._replicator.index.with_inbound_spi(about.esp_spi))
        if context is None or context.ike_sa.spis != about.spis:
            return
        client, owned = context.client, context.owned
        key = _channel_key_of(owned, about.esp_spi)
        fetch = open_sealed(datagram, key=key) if key is not None else None
        if key is None or not isinstance(fetch, FetchTicket):
            return
        self._wanted_ns = now_ns
        self._choose(now_ns)
        issued, keys = self._issue(owned, fetch, version=source.address.version, now_ns=now_ns)
        answer = seal(about, issued, key=key, nonce=self._entropy(NONCE_BYTES))
        self._outbox.do(SendIke(source=destination, destination=source, data=answer))
        self._ticketed.fetched(client, about, source=source, destination=destination, keys=keys)
        is_due = self._ticketed.is_rekey_due(client, now_ns=now_ns)
        # A rekey that has to wait is requested again at the next fetch.
        if is_due and not self._rekeying.ike_sa(context, Need.REVOKED, now_ns=now_ns):
            self._ticketed.take_rekey(client, now_ns=now_ns)

    def clients_with_tickets(self) -> tuple[ClientId, ...]:
        """See `TicketedClients.clients`."""
        return self._ticketed.clients()

    def hear_key(self, sender: GatewayName, message: GiveTicketKey, *, now_ns: int) -> None:
        """Store a ticket key that we requested."""
        identity = self._keyring.identity_of(sender)
        if identity is None or sender not in self._key_requests:
            return
        # The sender may have replaced a revoked gateway of the same name.
        self._drop_revoked(now_ns)
        self._key_requests.pop(sender, None)
        if sender not in self._keys:
            self._ticketed.changed(now_ns=now_ns)
        self._keys[sender] = _Received(message.key, now_ns, message.lifetime_s * _S)
        self._fallback_keys.pop(sender, None)
        self._givers[sender] = identity.signing_key

    def gateway_lost(self, name: GatewayName) -> None:
        """Stop issuing tickets for a gateway that failed, left or was expelled."""
        self._lost = self._keys.get(name)
        self.gateway_restarted(name)

    def gateway_failed(self, name: GatewayName, *, now_ns: int) -> None:
        """Keep a failed gateway's key as a fallback. Call right after `gateway_lost`, also on expulsion."""
        if self._lost is not None:
            self._fallback_keys[name], self._lost = self._lost, None
            if len(self._fallback_keys) > GATEWAYS_MAX:
                del self._fallback_keys[next(iter(self._fallback_keys))]
        self._drop_revoked(now_ns)

    def gateway_restarted(self, name: GatewayName) -> None:
        """Drop the key of a gateway that can no longer decrypt its tickets."""
        self._keys.pop(name, None)
        self._fallback_keys.pop(name, None)
        self._key_requests.pop(name, None)
        self._chosen = tuple(each for each in self._chosen if each != name)

    def look_around(self, *, now_ns: int) -> None:
        """Check for revocations, also of long-lost gateways, and fill vacancies. Call once a second."""
        self._drop_revoked(now_ns)
        self._ticketed.forget_gone()
        if self._wanted_ns is not None and len(self._chosen) < GATEWAYS_MAX:
            self._chosen = tuple(dict.fromkeys((*self._chosen, *self._nearest())))[:GATEWAYS_MAX]
            self._ask_for_keys(now_ns)

    def tick(self, *, now_ns: int) -> None:
        """Prompt agents with outdated tickets, and request keys for as long as any client wants tickets."""
        self._prompt_outdated(now_ns)
        if self._wanted_ns is None:
            return
        if now_ns - self._wanted_ns >= _WANTED_NS:
            self._wanted_ns = self._chosen_ns = None
            self._chosen = ()
            self._keys.clear()
            self._fallback_keys.clear()
            self._key_requests.clear()
            return
        for name, question in self._key_requests.items():
            if now_ns >= question.due_ns:
                self._outbox.send(name, AskForTicketKey())
                question.due_ns = now_ns + question.wait_ns
                question.wait_ns = min(2 * question.wait_ns, _ASK_AGAIN_MAX_NS)

    def next_deadline_ns(self) -> int | None:
        if self._wanted_ns is None:
            return self._ticketed.next_deadline_ns()
        asking_ns = (each.due_ns for each in self._key_requests.values())
        return earliest(self._wanted_ns + _WANTED_NS, self._ticketed.next_deadline_ns(), *asking_ns)

    def _drop_revoked(self, now_ns: int) -> None:
        """Drop the keys of gateways whose mesh identities are no longer valid, and have tickets replaced."""
        for name, signing_key in tuple(self._givers.items()):
            identity = self._keyring.identity_of(name)
            if identity is None or identity.signing_key != signing_key:
                del self._givers[name]
                self.gateway_restarted(name)
                self._ticketed.changed(is_revocation=True, now_ns=now_ns)

    def _prompt_outdated(self, now_ns: int) -> None:
        names = [each.key.name for each in self._keys.values()]
        for client, fetch in self._ticketed.take_outdated(names, now_ns=now_ns):
            owned = self._replicator.get(client)
            key = _channel_key_of(owned, fetch.about.esp_spi) if owned is not None else None
            if key is not None:
                data = seal(fetch.about, Outdated(), key=key, nonce=self._entropy(NONCE_BYTES))
                self._outbox.do(SendIke(source=fetch.destination, destination=fetch.source, data=data))

    def _choose(self, now_ns: int) -> None:
        """Choose the standbys for tickets if the choice has expired, and request missing keys."""
        if self._chosen_ns is None or now_ns - self._chosen_ns >= _CHOSEN_NS:
            self._chosen_ns = now_ns
            self._chosen = self._nearest()
            self._keys = {name: key for name, key in self._keys.items() if name in self._chosen}
            self._key_requests = {
                name: each for name, each in self._key_requests.items() if name in self._chosen
            }
        self._ask_for_keys(now_ns)

    def _ask_for_keys(self, now_ns: int) -> None:
        for name in self._chosen:
            known = self._keys.get(name)
            if name not in self._key_requests and (known is None or now_ns - known.got_ns >= KEY_RENEWAL_NS):
                self._key_requests[name] = _KeyRequest(now_ns)

    def _nearest(self) -> tuple[GatewayName, ...]:
        """Select standbys across zones: the nearest of each zone, then the second nearest, and so on."""
        able = [
            name
            for name in self._peers.live()
            if name != self._me.gateway and self._peers.takes_clients(name)
        ]
        distances_ns = {name: path_delay_ns(self._peers, name) for name in able}
        able.sort(key=lambda name: (distances_ns[name], name))
        in_zone: dict[str, int] = {}
        ranks = {}
        for name in able:
            zone = self._keyring.zone_of(name)
            ranks[name] = in_zone[zone] = in_zone.get(zone, -1) + 1
        chosen = sorted(able, key=ranks.__getitem__)[:GATEWAYS_MAX]
        return tuple(sorted(chosen, key=able.index))

    def _issue(
        self, owned: OwnedRecord, fetch: FetchTicket, *, version: int, now_ns: int
    ) -> tuple[Issued, tuple[bytes, ...]]:
        """Build the answer to a fetch, a ticket or a refusal, and list the names of the keys used."""
        owner = mark_of(self._me.gateway)
        places: list[Place] = []
        received: list[_Received] = []
        for name, key in self._sealing_keys().items():
            addresses = [each for each in self._peers.ike_addresses(name) if each.version == version]
            if addresses and now_ns < key.until_ns:
                places.append(Place(address=addresses[0], mark=mark_of(name)))
                received.append(key)
        body = body_of(owned.record, agent_key=fetch.key)
        if body is None:
            return _refusal(owner, "this connection cannot be taken over by another gateway")
        if not received:
            return _refusal(owner, "no other gateway has provided a ticket key yet")
        keys = [each.key for each in received]
        body = with_fitting_attachments(body, owned.record.attachments, gateways=len(keys))
        names = b"".join(key.name for key in keys)
        self._edition_key = self._edition_key or self._entropy(_EDITION_KEY_BYTES)
        edition = hashlib.blake2b(
            encode(body) + names, key=self._edition_key, digest_size=EDITION_BYTES
        ).digest()
        written = write_ticket(body, keys, salt=self._entropy(SALT_BYTES), seed=self._entropy(SEED_BYTES))
        if written is None:
            return _refusal(owner, "the connection's state is too large for a ticket")
        ticket, count = written
        issued = Issued(
            owner=owner,
            edition=edition,
            lifetime_s=min(each.until_ns - now_ns for each in received[:count]) // _S,
            places=tuple(places[:count]),
            ticket=b"" if fetch.edition == edition else ticket,
            has_copies=owned.usable_copies() > 0,
        )
        return issued, tuple(key.name for key in keys[:count])

    def _sealing_keys(self) -> Mapping[GatewayName, _Received]:
        """The keys with which to encrypt tickets, that of the nearest gateway first."""
        return {name: self._keys[name] for name in self._chosen if name in self._keys} or self._fallback_keys


def _refusal(owner: bytes, reason: str) -> tuple[Issued, tuple[bytes, ...]]:
    return Issued(owner=owner, edition=b"", lifetime_s=0, places=(), reason=reason), ()


def _channel_key_of(owned: OwnedRecord, inbound_spi: int) -> Secret | None:
    """The agent channel's key, from the CHILD_SA with this inbound SPI; None if its keys are unknown."""
    state = owned.record.state
    child = next((child for child in state.children if child.inbound_spi == inbound_spi), None)
    ike_sa = next((each for each in state.ike_sas if child is not None and each.spis == child.ike_spis), None)
    if ike_sa is None or child is None:
        return None
    try:
        keys = child_keys_of(ike_sa, child)
    except CallerError:
        return None
    of_client = keys.responder_to_initiator if child.we_initiated else keys.initiator_to_responder
    return channel_key(of_client.encryption_key, of_client.integrity_key)
