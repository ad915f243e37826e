"""Decides which flows a client may have. An entry opens the firewall, so owner and replica both check."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import IPv4Network, IPv6Network, ip_network

from gossipsa.core.model.flows import Flow, addresses_of
from gossipsa.core.replication.client_networks import networks_behind
from gossipsa.identifiers import IpAddress, IpNetwork
from gossipsa.ipsec.security_association import ClientState


class FlowScope:
    """The addresses that the flows of one client may involve.

    Args:
        nat_addresses: for each service address, the addresses that move with it.
        is_at_service_address: True if the client is connected to a service address, which may then be used
            for NAT too.
    """

    __slots__ = ("_nat", "_networks", "_virtual")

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

    def admits(self, flow: Flow) -> bool:
        """Return True if the client is one end of the flow, and only its NAT addresses are used for NAT."""
        initiator, called = addresses_of(flow.original)
        responder, seen_as = addresses_of(flow.reply)
        return (
            (seen_as == initiator or seen_as in self._nat)
            and (called == responder or called in self._nat)
            and (self._has(initiator) or self._has(responder))
        )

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


def is_translated(flow: Flow) -> bool:
    """Return True if NAT changes one of the flow's addresses."""
    return addresses_of(flow.original) != addresses_of(flow.reply)[::-1]
