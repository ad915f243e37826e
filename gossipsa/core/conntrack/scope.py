"""Decides which flows a client may have. An entry opens the firewall, so owner and replica both check."""

from collections.abc import Mapping
from ipaddress import IPv4Network, IPv6Network, ip_network

from gossipsa.core.conntrack.forwarded import is_forwarded, leads_to
from gossipsa.core.model.flows import Flow, addresses_of, source_of
from gossipsa.core.replication.client_networks import networks_behind, outer_tuple
from gossipsa.core.replication.owned_index import OwnedIndex
from gossipsa.identifiers import ClientId, IpAddress, IpNetwork
from gossipsa.ipsec.security_association import ClientState


class FlowScope:
    """The addresses that the flows of one client may involve.

    Args:
        nat_addresses: for each service address, the addresses that move with it.
        is_at_service_address: True if the client is connected to a service address, which may then be used
            for NAT too.
    """

    __slots__ = ("_local", "_nat", "_networks", "_outer", "_virtual")

    def __init__(
        self,
        state: ClientState,
        nat_addresses: Mapping[IpAddress, tuple[IpAddress, ...]],
        *,
        is_at_service_address: bool,
    ) -> None:
        local = state.ike_sa.local.address
        moving = (local, *nat_addresses.get(local, ())) if is_at_service_address else ()
        self._nat = tuple(address.packed for address in moving)
        self._virtual = tuple(address.packed for address in state.ike_sa.virtual_addresses)
        self._networks = networks_behind(state)
        self._outer = outer_tuple(state)
        selectors = (each for child in state.children for each in child.local_selectors)
        self._local = tuple(dict.fromkeys((each.start.packed, each.end.packed) for each in selectors))

    def admits(self, flow: Flow) -> bool:
        """Return True if the flow is the client's, and its translated packets would reach the next owner."""
        initiator, called = addresses_of(flow.original)
        responder, seen_as = addresses_of(flow.reply)
        if called != responder and called not in self._nat:
            return False
        if self._has(responder):
            # With NAT before IPsec, the replies come through the tunnel, wherever that ends.
            return seen_as == initiator or seen_as in self._nat or self._is_local(seen_as)
        if self._has(initiator):
            return seen_as == initiator or seen_as in self._nat
        # The client's end is not compared: after it has roamed, the flow may arrive before the record.
        return called in self._nat and leads_to(flow, self._outer)

    def networks(self) -> tuple[IpNetwork, ...]:
        """Return the client's virtual IPs and the networks behind it."""
        behind = (
            (IPv4Network if size == 4 else IPv6Network)((prefix << host_bits, 8 * size - host_bits))
            for (size, host_bits), prefix in self._networks
        )
        return (*map(ip_network, self._virtual), *behind)

    def _has(self, packed: bytes) -> bool:
        return packed in self._virtual or any(
            size == len(packed) and int.from_bytes(packed) >> host_bits == prefix
            for (size, host_bits), prefix in self._networks
        )

    def _is_local(self, packed: bytes) -> bool:
        return any(len(first) == len(packed) and first <= packed <= last for first, last in self._local)


def clients_of(flow: Flow, index: OwnedIndex) -> list[ClientId]:
    """Return the owned clients at the two ends of a flow, or else the one whose tunnel the flow carries."""
    ends = (
        index.with_inner_address(source_of(flow.original)),
        index.with_inner_address(source_of(flow.reply)),
    )
    if clients := [each for each in ends if each is not None]:
        return clients
    carried = index.by_outer_tuple.of(flow.reply)
    return list(carried) if carried and is_forwarded(flow) else []


def is_translated(flow: Flow) -> bool:
    """Return True if NAT changes one of the flow's addresses, or forwards its UDP port."""
    return addresses_of(flow.original) != addresses_of(flow.reply)[::-1] or is_forwarded(flow)
