"""Chooses the address on which a client is served, and the additional addresses that it is sent.

A client that connected to a service address stays on that address, whichever gateway holds it (see
`gossipsa.core.addresses`). Other clients move to the new owner's own address.

After changing networks, a MOBIKE client tries all gateway addresses that it knows, and stays with the first
that answers (RFC 4555 section 3.5). The addresses that it learned when it connected are the dead gateway's. A
redirect therefore lists the new owner's addresses of both families, and those of the replicas, one of which
would take over next.

Behind a 1:1 NAT, a client is served on the local address, but is only sent public addresses.
"""

from typing import Protocol

from gossipsa.core.failover.state.redirect import PathProber
from gossipsa.core.model.ike_addresses import replace_by_family
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.members import Members
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import Endpoint, GatewayInstance, GatewayName, IpAddress
from gossipsa.ikev2.nat_detection import is_encapsulated

_ADDRESSES_MAX = 8
"""strongSwan itself advertises no more than this, and accepts 20 notify payloads in a message."""


class Places(Protocol):
    """What the failover code needs to know about service addresses."""

    @property
    def paths(self) -> PathProber:
        """Probes the paths from service addresses on this host to their clients."""

    is_in_one_place: bool
    """True if the network delivers all packets for a service address to the same gateway."""

    def is_reached(self, address: IpAddress) -> bool:
        """True if only this gateway holds the address, and a client's packet has just arrived there."""

    def is_held_alone(self, address: IpAddress) -> bool:
        """True if the address is on this host, and no other gateway claims it."""

    def was_here_at(self, address: IpAddress, at_ns: int) -> bool:
        """True if the address has been on this host ever since that time."""

    def is_proven(self, address: IpAddress) -> bool:
        """True if this gateway holds the address, and knows that clients' packets for it arrive here."""

    def may_serve_unheard(self, address: IpAddress) -> bool:
        """True if the address's clients may be served before any of them has sent a packet."""

    def is_used(self, address: IpAddress) -> bool:
        """True if a client of the address has connected to this gateway, or has confirmed it."""

    def group_of(self, address: IpAddress) -> tuple[IpAddress, ...]:
        """The service addresses that move together with this one."""

    def answering(self) -> set[IpAddress]:
        """The addresses whose holder is out of the mesh's reach, but answers liveness probes."""

    def has_missing_standby(self, address: IpAddress) -> bool:
        """True if a gateway that can hold the address is suspected or dead."""

    def other_holder(self, address: IpAddress) -> GatewayInstance | None:
        """The live instance that advertises an address which this gateway does not hold."""

    def has_left(self, address: IpAddress) -> bool:
        """True if this gateway's clients of the address are to be released."""

    def is_service_address(self, address: IpAddress) -> bool:
        """True for a service address of any gateway."""

    def is_served_here(self, address: IpAddress) -> bool:
        """True if this gateway holds the address, or is about to."""

    def is_served_elsewhere(self, address: IpAddress) -> bool:
        """True if another live gateway holds the address, or is about to."""

    def moves_with_clients(self, address: IpAddress) -> bool:
        """True if this gateway holds the address and a standby can take it over, or is passing it on."""

    def route_floor(self, address: IpAddress) -> int:
        """The generation with which a new client's routes beat those of the address's earlier holders."""

    def first_standby(self, address: IpAddress) -> GatewayName | None:
        """The gateway that would get a service address if this one died; None if it would not move."""

    def could_be_here(self, address: IpAddress) -> bool:
        """True if this gateway would take over the address and its clients."""


class AdvertisedAddresses:
    """Chooses the addresses on which clients are served, and those advertised to them.

    Args:
        own: our public IKE addresses, used until our membership entry has some.
        translated: the local address of each family that is behind a 1:1 NAT.
    """

    def __init__(
        self,
        *,
        me: GatewayName,
        own: tuple[IpAddress, ...],
        peers: Members,
        places: Places,
        translated: tuple[IpAddress, ...] = (),
    ) -> None:
        self._me = me
        self._own = own
        self._translated = translated
        self._on_host: frozenset[IpAddress] | None = None
        """None until the driver has listed the host's addresses. The in-memory kernel has no such list."""
        self._peers = peers
        self._places = places

    @property
    def own(self) -> tuple[IpAddress, ...]:
        """Our public IKE addresses, as the membership entry has them."""
        return self._peers.ike_addresses(self._me) or self._own

    @property
    def local(self) -> tuple[IpAddress, ...]:
        """The host's local addresses that correspond to the public addresses in `own`."""
        return replace_by_family(self.own, self._translated)

    def translate_to(self, translated: tuple[IpAddress, ...]) -> bool:
        """Set the local addresses behind a NAT. Returns True if they changed."""
        is_new, self._translated = translated != self._translated, translated
        return is_new

    def host_has(self, addresses: frozenset[IpAddress]) -> bool:
        """Set the host's addresses. Returns True if that changes which of our IKE addresses are missing."""
        before = list(map(self.is_missing, self.local))
        self._on_host = addresses
        return before != list(map(self.is_missing, self.local))

    def is_missing(self, address: IpAddress) -> bool:
        """True for one of our local IKE addresses that the host does not have."""
        if self._on_host is None or address.is_loopback:
            return False
        return address not in self._on_host and address in self.local

    def is_unknown(self, address: IpAddress) -> bool:
        """True if a client's gateway address is neither one of our IKE addresses nor a service address."""
        return (
            self._on_host is not None and not self.is_service_address(address) and address not in self.local
        )

    def as_local(self, address: IpAddress) -> IpAddress:
        """The local address for one of our public addresses; any other address unchanged."""
        return replace_by_family((address,), self._translated)[0] if address in self.own else address

    def is_unmoved(self, record: ClientRecord, local: IpAddress) -> bool:
        """True if the client keeps sending to the same address when it is served on `local`.

        Gateways behind different NATs may have the same private address.
        """
        if record.state.ike_sa.local.address != local:
            return False
        return local not in self._translated or record.owner == self._me

    def nat_obstacle(self, record: ClientRecord, local: IpAddress) -> str:
        """Why our NAT keeps a client from being served on `local`; empty if it does not.

        The redirect would make the client detect the NAT and send ESP in UDP, which its SAs do not expect.
        """
        if local not in self._translated or is_encapsulated(record.state.ike_sa):
            return ""
        if self.is_unmoved(record, local):
            return ""
        return IneligibleReason.NOT_ENCAPSULATED.because(
            f"this gateway is behind a NAT (local address {local}), and the client does not send ESP in UDP; "
            "set encap = yes (ipsec.conf: forceencaps=yes) in the connection on the client's gateway"
        )

    def serving(self, record: ClientRecord, remote: Endpoint) -> IpAddress | None:
        """The local address on which to serve a client at `remote`; None if we have none of its family."""
        known = record.state.ike_sa.local.address
        if self._places.is_served_here(known):
            return known
        return self._own_for(remote)

    def is_service_address(self, address: IpAddress) -> bool:
        """True for a service address of any gateway."""
        return self._places.is_service_address(address)

    @property
    def is_in_one_place(self) -> bool:
        """See `Places`."""
        return self._places.is_in_one_place

    def is_reached(self, address: IpAddress) -> bool:
        """See `Places`."""
        return self._places.is_reached(address)

    def is_held_alone(self, address: IpAddress) -> bool:
        """See `Places`."""
        return self._places.is_held_alone(address)

    def was_here_at(self, address: IpAddress, at_ns: int) -> bool:
        """See `Places`. True for every address that is not a service address."""
        places = self._places
        return not places.is_service_address(address) or places.was_here_at(address, at_ns)

    def is_proven(self, address: IpAddress) -> bool:
        """See `Places`."""
        return self._places.is_proven(address)

    def may_serve_unheard(self, address: IpAddress) -> bool:
        """See `Places`."""
        return self._places.may_serve_unheard(address)

    def has_left(self, address: IpAddress) -> bool:
        """True if another gateway serves a service address, so that our clients there are to be released."""
        return self.is_address_here(address) is False and self._places.has_left(address)

    def binds_clients(self, address: IpAddress) -> bool:
        """True for a service address that we can hold. Only its holder serves its clients."""
        return self._places.could_be_here(address)

    def is_routed(self, address: IpAddress) -> bool:
        """True for such an address if, in a partition, each of two holders may get some of its clients."""
        return not self.is_in_one_place and self.binds_clients(address)

    def answering(self) -> set[IpAddress]:
        """Return the routed addresses that another gateway still serves, as when only the WAN has failed."""
        places = self._places
        return set() if places.is_in_one_place else places.answering()

    def has_one_side(self, address: IpAddress) -> bool:
        """True for a routed address if no gateway beyond a partition can have taken any of its clients."""
        return self.is_routed(address) and not self._places.has_missing_standby(address)

    def may_serve_released(self, address: IpAddress) -> bool:
        """True if silent clients that their owner has released may be served at the address."""
        if self.is_routed(address):
            return self.has_one_side(address) and self.is_held_alone(address)
        return self.may_serve_unheard(address)

    def is_used(self, address: IpAddress) -> bool:
        """See `Places`."""
        return self._places.is_used(address)

    def other_holder(self, address: IpAddress) -> GatewayInstance | None:
        """See `Places`."""
        return self._places.other_holder(address)

    def route_floor(self, address: IpAddress) -> int:
        """See `Places`."""
        return self._places.route_floor(address)

    def first_standby(self, address: IpAddress) -> GatewayName | None:
        """See `Places`."""
        return self._places.first_standby(address)

    def has_other_holder(self, address: IpAddress) -> bool:
        """True if another live gateway advertises a service address that we do not hold."""
        return self.other_holder(address) is not None

    def is_held_without_copies(self, address: IpAddress, replicas: tuple[GatewayInstance, ...]) -> bool:
        """True if the only gateway that can serve the address's clients is not among their replicas."""
        holder = self.other_holder(address)
        return holder is not None and holder not in replicas and self.binds_clients(address)

    def is_copied_to_holder(self, owned: OwnedRecord) -> bool:
        """True if another gateway holds a client's service address, and has the client's current record."""
        holder = self._places.other_holder(owned.record.state.ike_sa.local.address)
        return holder is not None and owned.could_be_taken_by(holder)

    def is_address_here(self, address: IpAddress) -> bool | None:
        """True if a service address is or will be here, False if at another gateway.

        None if no live gateway will hold it, or it is not a service address.
        """
        if not self._places.is_service_address(address):
            return None
        if self._places.is_served_here(address):
            return True
        return False if self._places.is_served_elsewhere(address) else None

    def is_ours(self, address: IpAddress) -> bool:
        """True if an owned client's gateway address is no service address, or is or will be here."""
        return not self._places.is_service_address(address) or self._places.is_served_here(address)

    def could_serve(self, record: ClientRecord) -> IpAddress | None:
        """The local address on which we would serve a client if its current owner failed."""
        ike_sa = record.state.ike_sa
        if self._places.could_be_here(ike_sa.local.address):
            return ike_sa.local.address
        return self._own_for(ike_sa.remote)

    def moves_with_address(self, record: ClientRecord) -> bool:
        """True if one of our clients moves with its service address, and needs no switchover of its own."""
        address = record.state.ike_sa.local.address
        return self._places.moves_with_clients(address)

    def paths_from(self, address: IpAddress) -> PathProber | None:
        """The prober to use before redirecting a client from a service address; None for other addresses."""
        if not self._places.is_service_address(address):
            return None
        return self._places.paths

    def _own_for(self, remote: Endpoint) -> IpAddress | None:
        return next((own for own in self.local if own.version == remote.address.version), None)

    def of_standbys(self, owned: OwnedRecord) -> tuple[IpAddress, ...]:
        """The addresses from which standbys would redirect one of our clients, the most likely first.

        Empty for a client of a service address, whose gateway address does not change.
        """
        record = owned.record
        if self.is_service_address(record.state.ike_sa.local.address):
            return ()
        able = [replica for replica in record.replicas if replica not in owned.refusals]
        return tuple(address for replica in able for address in self._peers.ike_addresses(replica.gateway))

    def besides(self, address: IpAddress, record: ClientRecord) -> tuple[IpAddress, ...]:
        """Our and the replicas' addresses to advertise to a client, except the redirect's source `address`.

        For a service address, only its group's addresses of the other family: a client that switched to a
        gateway's own address would no longer move with the group.
        """
        if self.is_service_address(address):
            group = self._places.group_of(address)
            return tuple(each for each in group if each.version != address.version)[:_ADDRESSES_MAX]
        found = dict.fromkeys(self.own)
        for replica in record.replicas:
            if replica.gateway != self._me and self._peers.is_live(replica.gateway):
                found.update(dict.fromkeys(self._peers.ike_addresses(replica.gateway)))
        public = replace_by_family((address,), self.own)[0] if address in self._translated else address
        found.pop(public, None)
        return tuple(found)[:_ADDRESSES_MAX]
