"""Derives a client's kernel objects from its state: SA IDs, outbound blocks and routes."""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache

from gossipsa.backends.kernel.backend import ClientRoute, KernelSa, OutboundBlock, SaId
from gossipsa.backends.kernel.covering_network import covering_network
from gossipsa.backends.kernel.prefix import Prefix, covering_prefix, host_prefix
from gossipsa.identifiers import IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, SaCounters, ends_of
from gossipsa.ipsec.traffic_selector import TrafficSelector

_HIGHEST_PORT = 65_535

type Sas = Mapping[SaId, KernelSa]

type SaPair = tuple[SaId, SaId]
"""The SAs of a CHILD_SA: outbound, inbound."""

Pair = tuple[Prefix, Prefix | None]
"""Traffic between a client's network and a network on the gateway's side. None matches any address."""


def inbound_id(state: ClientState, child: ChildSa) -> SaId:
    """The SA from client to gateway."""
    return SaId(child.inbound_spi, ends_of(child, state.ike_sa)[0])


def outbound_id(state: ClientState, child: ChildSa) -> SaId:
    """The SA from gateway to client."""
    return SaId(child.outbound_spi, ends_of(child, state.ike_sa)[1])


def sa_ids(state: ClientState) -> tuple[SaId, ...]:
    """Return a client's SA IDs, with the outbound ones first because they must be deleted first."""
    pairs = sa_pairs(state)
    return (*[outbound for outbound, _ in pairs], *[inbound for _, inbound in pairs])


def traffic_pairs(state: ClientState) -> tuple[Pair, ...]:
    """Return the distinct network pairs of a client's CHILD_SAs. Its virtual IPs are always covered."""
    pairs: dict[Pair, None] = {}
    for child in state.children:
        local = dict.fromkeys(map(covering_prefix, child.local_selectors))
        for remote in map(covering_prefix, child.remote_selectors):
            for source in local:
                if source.width == remote.width:
                    pairs[remote, source] = None
    carried = [remote for remote, _ in pairs]
    for address in map(host_prefix, state.ike_sa.virtual_addresses):
        if address not in carried and not any(remote.holds(address) for remote in carried):
            pairs[address, None] = None
    return tuple(pairs)


def block_of(pair: Pair) -> OutboundBlock:
    """Convert a pair of networks to the kernel interface's `OutboundBlock`."""
    remote, local = pair
    return OutboundBlock(_everything_in(remote), () if local is None else _everything_in(local))


def client_networks(state: ClientState) -> tuple[Prefix, ...]:
    """Return a client's virtual IPs and the networks behind it."""
    ike_sa = state.ike_sa
    behind = dict.fromkeys(map(host_prefix, ike_sa.virtual_addresses))
    for child in state.children:
        for network in map(covering_prefix, child.remote_selectors):
            # A selector that covers everything, or the client's outer address, is not a network behind it.
            if network.length and network not in behind:
                itself = map(host_prefix, (ike_sa.remote.address, ends_of(child, ike_sa)[1]))
                if not any(map(network.holds, itself)):
                    behind[network] = None
    return tuple(behind)


def client_routes(state: ClientState) -> tuple[ClientRoute, ...]:
    """Return the routes to a client's virtual IPs and to the networks behind it."""
    towards = state.ike_sa.remote.address
    remote = [(child, tuple(map(covering_prefix, child.remote_selectors))) for child in state.children]
    leased = {host_prefix(address): address for address in state.ike_sa.virtual_addresses}
    routes = []
    for network in client_networks(state):
        carrying = [
            child
            for child, networks in remote
            if network in networks or any(each.holds(network) for each in networks)
        ]
        routes.append(_route(network, towards, leased.get(network), carrying))
    return tuple(routes)


def _route(
    network: Prefix, towards: IpAddress, leased: IpAddress | None, children: Sequence[ChildSa]
) -> ClientRoute:
    carriers = tuple([SaId(child.outbound_spi, towards) for child in children])
    if network.length == network.width:
        # A host route: all traffic to this address is for the client, whatever its source.
        host = network.ends()[0] if leased is None else leased
        return ClientRoute(destination=host, towards=towards, carriers=carriers, is_leased=leased is not None)
    sources = (covering_network(selector) for child in children for selector in child.local_selectors)
    return ClientRoute(
        destination=network.to_network(),
        towards=towards,
        carriers=carriers,
        sources=tuple(dict.fromkeys(sources)),
    )


def sa_pairs(state: ClientState) -> tuple[SaPair, ...]:
    """Return the outbound and inbound SA IDs of each CHILD_SA."""
    pairs = []
    for child in state.children:
        local, remote = ends_of(child, state.ike_sa)
        pairs.append((SaId(child.outbound_spi, remote), SaId(child.inbound_spi, local)))
    return tuple(pairs)


def traffic_of(
    state: ClientState, find: Callable[[SaId], KernelSa | None]
) -> tuple[int, int] | tuple[None, None]:
    """Return the bytes that a client's CHILD_SAs have received and sent, if any of them is found."""
    found = [
        (inbound, outbound)
        for pair in sa_pairs(state)
        if (outbound := find(pair[0])) and (inbound := find(pair[1]))
    ]
    if not found:
        return None, None
    return sum(inbound.octets for inbound, _ in found), sum(outbound.octets for _, outbound in found)


def counters_of(sas: Sas, pair: SaPair) -> SaCounters | None:
    """Return a CHILD_SA's counters, or None unless both of its SAs are in the kernel."""
    outbound, inbound = sas.get(pair[0]), sas.get(pair[1])
    if outbound is None or inbound is None:
        return None
    return SaCounters(
        outbound_spi=pair[0].spi,
        inbound_spi=pair[1].spi,
        sent=outbound.sent,
        received=inbound.received,
        window_bitmap=inbound.window_bitmap,
    )


def counters_in(sas: Sas, state: ClientState) -> tuple[SaCounters, ...]:
    """Return the counters of each CHILD_SA that has both SAs in the kernel."""
    return tuple(found for pair in sa_pairs(state) if (found := counters_of(sas, pair)) is not None)


def children_in(sas: Sas, state: ClientState) -> tuple[ChildSa, ...]:
    """Return the CHILD_SAs that have both SAs in the kernel. Just after a rekey, the old one may lack one."""
    return tuple(
        child
        for child in state.children
        if outbound_id(state, child) in sas and inbound_id(state, child) in sas
    )


@lru_cache(maxsize=1 << 10)
def _everything_in(network: Prefix) -> tuple[TrafficSelector]:
    start, end = network.ends()
    return (TrafficSelector(protocol=0, from_port=0, to_port=_HIGHEST_PORT, start=start, end=end),)
