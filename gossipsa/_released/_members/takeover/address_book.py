"""Virtual addresses of clients that moved away: their home's pool must not lease them again.

Pools in an IKE daemon's memory forget their leases when it restarts. So the owner of a client tells the
client's home which address it has. The home has its IKE daemon keep these addresses (kept_addresses.py), and
where that cannot, sees when one is given to somebody else, or was before it was told. The owner tells the
whole list, anew whenever it changed or the home came back: nothing needs to be acknowledged.
"""

from __future__ import annotations

import hashlib

from gossipsa.identifiers import ClientId, GatewayName, Holder, IpAddress
from gossipsa.outbox import Outbox
from gossipsa.replication.record import ClientRecord
from gossipsa.replication.replicator import Replicator
from gossipsa.replication.store import RecordStore
from gossipsa.takeover.messages import HeldAddress, HoldAddresses
from gossipsa.takeover.peers import Peers

ADDRESSES_A_MESSAGE_MAX = 1024
ADDRESSES_OF_A_GATEWAY_MAX = 1 << 20
_PEER_BYTES = 8


class AddressBook:
    """What others hold of our pools' addresses, and what we hold of theirs.

    Args:
        hold_ns: how long clients of a dead gateway may still be taken over.
    """

    def __init__(
        self,
        *,
        me: Holder,
        peers: Peers,
        replicator: Replicator,
        store: RecordStore,
        outbox: Outbox,
        hold_ns: int,
    ) -> None:
        self._me = me
        self._peers = peers
        self._replicator = replicator
        self._store = store
        self._outbox = outbox
        self._hold_ns = hold_ns
        self._told: dict[GatewayName, tuple[HeldAddress, ...]] = {}
        self._held: dict[GatewayName, dict[IpAddress, bytes]] = {}
        self._silent_ns: dict[GatewayName, int] = {}
        """Since when those are dead of whom there is a list."""
        self._addresses: frozenset[IpAddress] | None = frozenset()
        self._reported: dict[tuple[ClientId, IpAddress], None] = {}
        """Clashes of clients that are ours: lists come again and again."""

    @property
    def held(self) -> frozenset[IpAddress]:
        """Addresses of our pools that clients of other gateways have; one object while nothing changes."""
        if self._addresses is None:
            self._addresses = frozenset(address for held in self._held.values() for address in held)
        return self._addresses

    def gateway_restarted(self, name: GatewayName) -> None:
        """A new boot tells of those that it has, if any."""
        self._forget(name)
        self.gateway_alive(name)

    def gateway_alive(self, name: GatewayName) -> None:
        """It may have missed, or forgotten, what it was told."""
        self._told.pop(name, None)

    def tell(self, *, now_ns: int) -> None:
        """Tells homes that live what changed. Called about each second."""
        for name in tuple(self._held):
            if self._peers.is_live(name):
                self._silent_ns.pop(name, None)
            elif now_ns - self._silent_ns.setdefault(name, now_ns) >= self._hold_ns:
                # Whoever was to take its clients over has done so, or given up.
                self._forget(name)
        self._reported = {clash: None for clash in self._reported if clash[0] in self._replicator}
        lists: dict[GatewayName, list[HeldAddress]] = {name: [] for name in self._told}
        for record in self._replicator.away():
            held = lists.setdefault(record.home, [])
            held.extend(HeldAddress(address, _peer_of(record)) for address in record.virtual_addresses)
        for name, held in lists.items():
            wanted = tuple(held[:ADDRESSES_OF_A_GATEWAY_MAX])
            if self._told.get(name, ()) == wanted or not self._peers.is_alive(name):
                continue
            self._told[name] = wanted
            for start in range(0, max(len(wanted), 1), ADDRESSES_A_MESSAGE_MAX):
                part = wanted[start : start + ADDRESSES_A_MESSAGE_MAX]
                self._outbox.send(name, HoldAddresses(held=part, first=not start))

    def hear(self, sender: GatewayName, message: HoldAddresses) -> None:
        """A gateway tells what it holds of our addresses."""
        held = {} if message.first else self._held.get(sender, {})
        held.update((entry.address, entry.peer) for entry in message.held)
        while len(held) > ADDRESSES_OF_A_GATEWAY_MAX:
            held.popitem()
        self._forget(sender)
        if held:
            self._held[sender] = held
        for entry in message.held:
            for client in self._replicator.index.with_any_address((entry.address,)):
                owned = self._replicator.get(client)
                if owned is not None and _peer_of(owned.record) != entry.peer:
                    self._report(client, entry.address, sender)

    def check(self, record: ClientRecord) -> None:
        """Reports it if another client has an address that our IKE daemon has just given to this one."""
        peer = _peer_of(record)
        for address in record.virtual_addresses:
            holder = self._holder_of(address, peer, record.client)
            if holder is not None:
                self._report(record.client, address, holder)

    def _forget(self, name: GatewayName) -> None:
        """What a gateway told holds no more."""
        self._held.pop(name, None)
        self._silent_ns.pop(name, None)
        self._addresses = None

    def _report(self, client: ClientId, address: IpAddress, holder: GatewayName) -> None:
        if (client, address) not in self._reported:
            self._reported[client, address] = None
            self._outbox.report("address-clash", client=client, gateway=holder, detail=str(address))

    def _holder_of(self, address: IpAddress, peer: bytes, client: ClientId) -> GatewayName | None:
        for name, held in self._held.items():
            if held.get(address, peer) != peer:
                return name
        for other in self._store.of_address(address):
            if other.client != client and _peer_of(other) != peer:
                return other.owner
        return None


def _peer_of(record: ClientRecord) -> bytes:
    """Tells clients apart by their identities, which are nobody else's business."""
    ike_sa = record.state.ike_sa
    digest = hashlib.blake2b(digest_size=_PEER_BYTES, person=b"gossipsa peer")
    for identity in (ike_sa.remote_identity, ike_sa.remote_eap_identity):
        data = b"" if identity is None else identity.type.to_bytes(1, "big") + identity.data
        digest.update(len(data).to_bytes(4, "big") + data)
    return digest.digest()
