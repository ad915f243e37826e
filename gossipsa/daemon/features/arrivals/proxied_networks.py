"""The addresses for which this gateway answers ARP and neighbour discovery. No IO."""

from collections import Counter
from collections.abc import Iterator
from ipaddress import ip_network

from gossipsa.backends.packets.neighbours import Question
from gossipsa.identifiers import ClientId, IpAddress, IpNetwork
from gossipsa.ipsec.security_association import ClientState, IpsecMode
from gossipsa.ipsec.traffic_selector import TrafficSelector

type _Askers = tuple[TrafficSelector, ...]


class ProxiedNetworks:
    """Follows `farp`: the target must be in a remote traffic selector, and the asker in a local one.

    A selector that includes the client's outer address is left out: on a shared LAN, answering for it would
    divert the client's own ESP packets.
    """

    def __init__(self) -> None:
        self._of_client: dict[ClientId, tuple[IpNetwork, ...]] = {}
        self._clients: dict[IpNetwork, dict[ClientId, _Askers]] = {}
        self._lengths: Counter[tuple[int, int]] = Counter()
        """The number of networks of each IP version and prefix length."""

    def put(self, client: ClientId, state: ClientState) -> None:
        """Add a client, or replace its networks."""
        self.remove(client)
        found: dict[IpNetwork, _Askers] = {}
        for child in state.children:
            networks = (network for each in child.remote_selectors for network in each.to_networks())
            for network in networks if child.mode is IpsecMode.TUNNEL else ():
                if network.prefixlen and state.ike_sa.remote.address not in network:
                    found[network] = found.get(network, ()) + child.local_selectors
        self._of_client[client] = tuple(found)
        for network, askers in found.items():
            self._clients.setdefault(network, {})[client] = askers
            self._lengths[network.version, network.prefixlen] += 1

    def remove(self, client: ClientId) -> None:
        for network in self._of_client.pop(client, ()):
            del self._clients[network][client]
            if not self._clients[network]:
                del self._clients[network]
            self._lengths -= Counter({(network.version, network.prefixlen): 1})

    def of(self, client: ClientId) -> tuple[IpNetwork, ...]:
        return self._of_client.get(client, ())

    def hosts_of(self, client: ClientId) -> list[IpAddress]:
        """Return the client's single addresses, such as its virtual IPs."""
        return [each[0] for each in self.of(client) if each.num_addresses == 1]

    def has(self, address: IpAddress) -> bool:
        return any(self._matches(address))

    def clients_for(self, question: Question) -> Iterator[ClientId]:
        """Yield the clients on whose behalf a question is to be answered."""
        asker = question.asker
        # IPv6 routers ask from their link-local address, which no traffic selector contains.
        is_local = asker.version == 6 and (asker.is_link_local or asker.is_unspecified)
        for clients in self._matches(question.target):
            for client, askers in clients.items():
                same = (each for each in askers if each.start.version == asker.version)
                if is_local or any(int(each.start) <= int(asker) <= int(each.end) for each in same):
                    yield client

    def _matches(self, address: IpAddress) -> Iterator[dict[ClientId, _Askers]]:
        for version, length in self._lengths:
            if version == address.version:
                clients = self._clients.get(ip_network((address.packed, length), strict=False))
                if clients:
                    yield clients
