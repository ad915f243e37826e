"""Tracks the NAT pinholes through which other gateways' clients can be redirected.

A client agent sends keepalives to its client's standbys. A standby notes the source of each as an additional
endpoint for the redirect, but only if it has the client's copy, and only for about a minute. Keepalives are
not authenticated. Endpoints beyond the limit are therefore refused, so that forged keepalives cannot displace
a genuine one. A forged keepalive cannot move a client, because only a response under the client's keys
confirms a redirect.

The owner answers a keepalive with the addresses of the standbys.
"""

from collections import OrderedDict

from gossipsa.core.failover.state.advertised_addresses import AdvertisedAddresses
from gossipsa.core.model.effects import SendIke
from gossipsa.core.model.inputs import PinholeKeepaliveReceived
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.pinhole_datagrams import encode_answer
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId, Endpoint

PINHOLES_MAX = 4
"""Pinholes per client."""
OPEN_NS = 65_000_000_000
"""Lifetime of a pinhole after a keepalive. Agents send one every 20 s, and two in a row may be lost."""

_AGENT_TIMEOUT_NS = 200_000_000_000
"""How long an agent counts as running after it asked for the standbys, which it does every minute."""


class NatPinholes:
    """The pinholes of all clients whose copies are on this gateway."""

    def __init__(
        self,
        *,
        store: RecordStore,
        replicator: Replicator,
        addresses: AdvertisedAddresses,
        outbox: Outbox,
    ) -> None:
        self._store = store
        self._replicator = replicator
        self._addresses = addresses
        self._outbox = outbox
        self._pinholes: OrderedDict[ClientId, dict[Endpoint, int]] = OrderedDict()
        """The time of each pinhole's last keepalive. Clients are ordered by their latest, oldest first."""
        self._own: OrderedDict[ClientId, int] = OrderedDict()
        """Our own clients that run an agent, with the time of its last query, oldest first."""

    def __len__(self) -> int:
        """The number of clients with a pinhole."""
        return len(self._pinholes)

    def is_kept_open(self, client: ClientId) -> bool:
        """True if one of our own clients runs an agent, so that its standbys can reach it."""
        return client in self._own

    def has_any(self, client: ClientId) -> bool:
        """True for another gateway's client that keeps a pinhole open for us."""
        return client in self._pinholes

    def of(self, client: ClientId, *, now_ns: int) -> tuple[Endpoint, ...]:
        """The client's open pinholes, oldest first."""
        known = self._pinholes.get(client, {})
        return tuple(pinhole for pinhole, keepalive_ns in known.items() if now_ns < keepalive_ns + OPEN_NS)

    def seen_at(self, client: ClientId, known: Endpoint, *, now_ns: int) -> Endpoint:
        """The endpoint from which the client's packets will probably reach us.

        Many NATs use a different port for each destination, but few a different address. If there are several
        pinholes at the known address, one may be forged from behind the same NAT, so `known` is returned.
        """
        beside = [pinhole for pinhole in self.of(client, now_ns=now_ns) if pinhole.address == known.address]
        return beside[0] if len(beside) == 1 else known

    def hear(self, event: PinholeKeepaliveReceived, *, now_ns: int) -> ClientId | None:
        """Handle a keepalive. Returns the client if the keepalive opened a new pinhole."""
        record = self._store.of_ike_sa(event.keepalive.spis)
        if record is None:
            self._answer(event, now_ns)
            return None
        open_pinholes = self.of(record.client, now_ns=now_ns)
        is_new = event.source not in open_pinholes
        if is_new and len(open_pinholes) >= PINHOLES_MAX:
            return None
        known = self._pinholes.pop(record.client, {})
        self._pinholes[record.client] = {pinhole: known[pinhole] for pinhole in open_pinholes} | {
            event.source: now_ns
        }
        return record.client if is_new else None

    def forget_closed(self, *, now_ns: int) -> None:
        """Expire pinholes and silent agents. Call once a second."""
        while self._pinholes:
            client, pinholes = next(iter(self._pinholes.items()))
            if now_ns < max(pinholes.values()) + OPEN_NS:
                break
            del self._pinholes[client]
        while self._own:
            client, asked_ns = next(iter(self._own.items()))
            if now_ns < asked_ns + _AGENT_TIMEOUT_NS:
                break
            del self._own[client]

    def _answer(self, event: PinholeKeepaliveReceived, now_ns: int) -> None:
        client = self._replicator.index.with_inbound_spi(event.keepalive.esp_spi)
        owned = self._replicator.get(client) if client is not None else None
        if client is None or owned is None or owned.record.state.ike_sa.spis != event.keepalive.spis:
            return
        self._own[client] = now_ns
        self._own.move_to_end(client)
        version = event.source.address.version
        addresses = [address for address in self._addresses.of_standbys(owned) if address.version == version]
        answer = encode_answer(event.keepalive, addresses)
        self._outbox.do(SendIke(source=event.destination, destination=event.source, data=answer))
