"""The addresses by which flows belong to clients: the networks behind them, and their tunnels' ends."""

from gossipsa.core.model.flows import UDP
from gossipsa.core.replication.client_index import ClientIndex
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

_Shape = tuple[int, int]
"""The size of an address in bytes, and the number of host bits."""
Network = tuple[_Shape, int]
"""A shape, and the bits of the prefix."""


def networks_behind(state: ClientState | None) -> tuple[Network, ...]:
    """Return a client's remote traffic selectors, except for its virtual IPs.

    Two kinds of selector are left out, because they also cover traffic that is not the client's: all
    addresses (a route-based tunnel), and any that contain the client's outer address.
    """
    if state is None:
        return ()
    outer, virtual = state.ike_sa.remote.address, state.ike_sa.virtual_addresses
    found: dict[Network, None] = {}
    for child in state.children:
        for selector in child.remote_selectors:
            if selector.start == selector.end and selector.start in virtual:
                continue
            for network in selector.to_networks():
                if network.prefixlen and outer not in network:
                    host_bits = network.max_prefixlen - network.prefixlen
                    shape = (network.max_prefixlen // 8, host_bits)
                    found[shape, int(network.network_address) >> host_bits] = None
    return tuple(found)


def outer_tuple(state: ClientState) -> bytes:
    """Return the flow tuple of the UDP packets that the gateway sends to a client, before NAT."""
    local, remote = state.ike_sa.local, state.ike_sa.remote
    ports = local.port.to_bytes(2) + remote.port.to_bytes(2)
    return UDP.to_bytes() + local.address.packed + remote.address.packed + ports


class NetworkOwners:
    """Finds the client behind which an address lies."""

    def __init__(self) -> None:
        self._clients: ClientIndex[Network] = ClientIndex()
        self._networks: dict[ClientId, tuple[Network, ...]] = {}
        self._shapes: list[_Shape] = []
        """Every shape seen so far, longest prefix first. There are at most 160."""

    def replace(self, client: ClientId, networks: tuple[Network, ...]) -> None:
        """Set the networks behind a client."""
        self._clients.replace(client, self._networks.pop(client, ()), networks)
        if networks:
            self._networks[client] = networks
            self._shapes = sorted({*self._shapes, *(shape for shape, _ in networks)})

    def client_at(self, packed: bytes) -> ClientId | None:
        """Return the newest client with the longest prefix that contains a packed address."""
        for shape in self._shapes:
            if shape[0] == len(packed):
                client = self._clients.latest((shape, int.from_bytes(packed) >> shape[1]))
                if client is not None:
                    return client
        return None
