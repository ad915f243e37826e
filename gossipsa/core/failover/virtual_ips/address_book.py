"""Tracks the virtual IPs of clients that failed over, so that their home gateway does not lease them again.

An IKE daemon forgets its in-memory leases when it restarts. So each gateway sends a client's home the
addresses of the clients that it serves or is trying to take over (`AddressBook`). The home reserves them in
its IKE daemon (`KeptAddresses`).

A clash is a virtual IP that an own client shares with another user's. Records show that, because they end
with their clients. A list can be outdated, so it counts only for a live gateway's clients that have no copy
here.

The whole list is sent whenever it changes or the home returns, so nothing needs an acknowledgement. Additions
to a long list are sent at once, and the whole list less often the longer it is.
"""

from itertools import chain, islice

import msgspec

from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.failover_messages import HeldAddress, HoldAddresses
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import in_parts
from gossipsa.core.replication.peer_index import hash_of_identities
from gossipsa.identifiers import ClientId, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState, Identity

ADDRESSES_A_MESSAGE_MAX = 1024
ADDRESSES_OF_A_GATEWAY_MAX = 1 << 20
_RESEND_PER_ADDRESS_NS = 4_000_000
"""Interval between two transmissions of a long list, per address in it: 40 s for 10,000 addresses."""
_AWAITED = b""
"""Replaces the identity digest of a client that has not confirmed its takeover. Such an address is reserved,
but leasing it is not a clash, because the client may never return. The receiver also stores it for a client
of which it has a copy."""
_AWAITED_PER_SECOND = 2048
"""How many records are unpacked each second to find the homes of such clients."""
_CLASHES_MAX = 64


class _Home(msgspec.Struct):
    """The virtual IPs that our clients have from one home gateway's pools."""

    held: dict[ClientId, tuple[HeldAddress, ...]] = {}
    added: list[HeldAddress] = []
    """Addresses added since the last message to the home gateway."""
    told: tuple[HeldAddress, ...] = ()
    """The complete list as last sent."""
    told_ns: int = 0
    is_current: bool = True
    """False if `held` may have changed since `told` was sent."""


class AddressBook(FailoverComponent):
    """Tracks which of our virtual IPs are in use at other gateways, and which of theirs are in use here."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._homes: dict[GatewayName, _Home] = {}
        self._held: dict[GatewayName, dict[IpAddress, bytes]] = {}
        self._awaited: dict[ClientId, GatewayName] = {}
        """The homes of clients that we are trying to take over."""
        self._silent_ns: dict[GatewayName, int] = {}
        """Since when each gateway in `_held` has been dead."""
        self._addresses: frozenset[IpAddress] | None = frozenset()
        self._reported: dict[tuple[ClientId, IpAddress], None] = {}
        """Clashes of our clients that were already reported. The same list arrives repeatedly."""

    @property
    def held(self) -> frozenset[IpAddress]:
        """Addresses from our pools in use at other gateways. The same object until the set changes."""
        if self._addresses is None:
            self._addresses = frozenset[IpAddress]().union(*self._held.values())
        return self._addresses

    def clashes(self) -> tuple[str, ...]:
        """The virtual IPs that a client of ours shares with another client now; at most 64."""
        found: dict[str, None] = {}
        for client, address in self._reported:
            owned = self._replicator.get(client)
            if owned is not None and self._holder_of(address, owned.record) is not None:
                found[str(address)] = None
                if len(found) == _CLASHES_MAX:
                    break
        return tuple(found)

    def gateway_restarted(self, name: GatewayName) -> None:
        """Discard a restarted gateway's list. The new instance sends its own."""
        self._forget(name)
        self.gateway_alive(name)

    def gateway_alive(self, name: GatewayName) -> None:
        """Resend the complete list to a gateway, which may have missed or forgotten it."""
        home = self._homes.get(name)
        if home is not None:
            home.told, home.is_current = (), False

    def tell(self, *, now_ns: int) -> None:
        """Send changed lists to live home gateways, and expire those of dead gateways. Call once a second."""
        for name in tuple(self._held):
            if self._peers.is_live(name):
                self._silent_ns.pop(name, None)
            elif now_ns - self._silent_ns.setdefault(name, now_ns) >= self._settings.hold_ns:
                # By now the dead gateway's clients have been taken over or given up.
                self._forget(name)
        self._reported = {clash: None for clash in self._reported if clash[0] in self._replicator}
        # The copy of another gateway's client can arrive late, as after a partition.
        shared = self._replicator.index.by_address.keys() & self._store.by_address.keys()
        for packed in sorted(shared)[:_CLASHES_MAX]:
            self._check_users(packed)
        self.finish()
        self._note_awaited()
        for name, home in self._homes.items():
            if not home.is_current and self._peers.is_alive(name):
                self._send_list(name, home, now_ns)
            home.added.clear()

    def finish(self) -> None:
        """Process the clients that came or went in this run of the core. There can be 1,000 a second."""
        for client, is_here in self._replicator.take_away_news():
            self._note(client, is_here=is_here)

    def _note(self, client: ClientId, *, is_here: bool) -> None:
        """Update the lists after a client from another gateway's pools came, changed or went."""
        self._awaited.pop(client, None)
        if not is_here:
            for home in self._homes.values():
                if home.held.pop(client, None):
                    home.is_current = False
        elif (owned := self._replicator.get(client)) is not None:
            record = owned.record
            home = self._homes.get(record.home) or self._homes.setdefault(record.home, _Home())
            held = tuple([HeldAddress(address, _peer_of(record)) for address in record.virtual_addresses])
            if home.held.get(client) != held:
                home.held[client] = held
                home.added += held
                home.is_current = False

    def _note_awaited(self) -> None:
        """Add the clients whose takeover may outlast their home's restart, and drop those given up."""
        for client in [each for each in self._awaited if not self._contexts.is_being_taken(each)]:
            home = self._homes.get(self._awaited.pop(client))
            if home is not None and client in home.held and client not in self._replicator:
                del home.held[client]
                home.is_current = False
        new = (
            copy
            for context in self._contexts.takeovers()
            if context.client not in self._awaited and not context.attempt.consented
            if context.state is State.HELD or self._peers.is_alive(context.attempt.owner)
            if (copy := self._store.peek(context.client)) is not None and copy.virtual_addresses
        )
        for copy in islice(new, _AWAITED_PER_SECOND):
            record = copy.unpack()
            self._awaited[record.client] = record.home
            if record.home not in ("", self._me.gateway):
                home = self._homes.setdefault(record.home, _Home())
                held = tuple(HeldAddress(address, _AWAITED) for address in record.virtual_addresses)
                home.held[record.client] = held
                home.added += held
                home.is_current = False

    def _send_list(self, name: GatewayName, home: _Home, now_ns: int) -> None:
        is_long = len(home.told) > ADDRESSES_A_MESSAGE_MAX
        if is_long and now_ns < home.told_ns + len(home.told) * _RESEND_PER_ADDRESS_NS:
            for part in in_parts(home.added, ADDRESSES_A_MESSAGE_MAX):
                self._outbox.send(name, HoldAddresses(held=part, first=False))
            return
        home.is_current = True
        wanted = tuple(islice(chain.from_iterable(home.held.values()), ADDRESSES_OF_A_GATEWAY_MAX))
        if is_long or wanted != home.told:
            home.told, home.told_ns = wanted, now_ns
            for number, part in enumerate(in_parts(wanted, ADDRESSES_A_MESSAGE_MAX) if wanted else ((),)):
                self._outbox.send(name, HoldAddresses(held=part, first=not number))

    def hear(self, sender: GatewayName, message: HoldAddresses) -> None:
        """Store the addresses from our pools that another gateway's clients use, and report clashes."""
        held = {} if message.first else self._held.get(sender, {})
        for entry in message.held:
            is_copied = bool(self._store.by_address.of(entry.address.packed))
            held[entry.address] = _AWAITED if is_copied else entry.peer or held.get(entry.address, _AWAITED)
        while len(held) > ADDRESSES_OF_A_GATEWAY_MAX:
            held.popitem()
        self._forget(sender)
        if held:
            self._held[sender] = held
        for entry in message.held:
            self._check_users(entry.address.packed)

    def _check_users(self, packed: bytes) -> None:
        for client in self._replicator.index.by_address.of(packed):
            if (owned := self._replicator.get(client)) is not None:
                self.check(owned.record)

    def check(self, record: ClientRecord) -> None:
        """Report a clash if another user has an address of this client."""
        for address in record.virtual_addresses:
            holder = self._holder_of(address, record)
            if holder is not None:
                self._report(record.client, address, holder)

    def _forget(self, name: GatewayName) -> None:
        """Discard the list received from a gateway."""
        self._held.pop(name, None)
        self._silent_ns.pop(name, None)
        self._addresses = None

    def _report(self, client: ClientId, address: IpAddress, holder: GatewayName) -> None:
        if (client, address) not in self._reported:
            self._reported[client, address] = None
            self._outbox.report("address-clash", client=client, gateway=holder, detail=str(address))

    def _holder_of(self, address: IpAddress, record: ClientRecord) -> GatewayName | None:
        """The gateway at which another user has a client's address."""
        owned = map(self._replicator.get, self._replicator.index.by_address.of(address.packed))
        for other in (*(each.record for each in owned if each), *self._store.of_address(address)):
            if other.client != record.client and lessee_of(other.state) != lessee_of(record.state):
                return other.owner
        for name, held in self._held.items():
            if held.get(address) and self._peers.is_live(name) and held[address] != _peer_of(record):
                return name
        return None


def lessee_of(state: ClientState) -> Identity | None:
    """The identity to which the IKE daemon leases a client's addresses."""
    return state.ike_sa.remote_eap_identity or state.ike_sa.remote_identity


def _peer_of(record: ClientRecord) -> bytes:
    """A digest that distinguishes clients by their IKE and EAP identities without disclosing them."""
    ike_sa = record.state.ike_sa
    return hash_of_identities(ike_sa.remote_identity, ike_sa.remote_eap_identity).digest()
