"""What one client is made of in the kernel: SAs, what must be blocked, routes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from gossipsa.errors import CallerError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ChildSa, ClientState, SaCounters, ends_of
from gossipsa.ipsec.traffic_selector import Network, TrafficSelector
from gossipsa.kernel.backend import ClientRoute, KernelSa, OutboundBlock, SaId
from gossipsa.kernel.covering_network import covering_network, destination_of, network_of
from gossipsa.kernel.network_index import is_within
from gossipsa.replication.obstacles import Obstacle

_HIGHEST_PORT = 65_535

Sas = Mapping[SaId, KernelSa]

SaPair = tuple[SaId, SaId]
"""The SAs of a CHILD_SA: outbound, inbound."""

Pair = tuple[Network, Network | None]
"""The client's side of some traffic and the gateway's; None for whatever is there."""


class UnblockableError(CallerError):
    """A client with everything on both ends: its block would silence the gateway itself."""


def inbound_id(state: ClientState, child: ChildSa) -> SaId:
    """The SA from client to gateway."""
    return SaId(child.inbound_spi, ends_of(child, state.ike_sa)[0])


def outbound_id(state: ClientState, child: ChildSa) -> SaId:
    """The SA from gateway to client."""
    return SaId(child.outbound_spi, ends_of(child, state.ike_sa)[1])


def sa_ids(state: ClientState) -> tuple[SaId, ...]:
    """All SAs of a client; the outbound ones first, as those must be gone first."""
    outbound = tuple(outbound_id(state, child) for child in state.children)
    return outbound + tuple(inbound_id(state, child) for child in state.children)


def traffic_pairs(state: ClientState) -> tuple[Pair, ...]:
    """What a client's CHILD_SAs carry, each pair once; its virtual addresses in any case."""
    pairs: dict[Pair, None] = {}
    for child in state.children:
        local = dict.fromkeys(map(covering_network, child.local_selectors))
        for remote in dict.fromkeys(map(covering_network, child.remote_selectors)):
            pairs.update(
                dict.fromkeys((remote, source) for source in local if source.version == remote.version)
            )
    carried = [remote for remote, _ in pairs]
    for address in map(network_of, state.ike_sa.virtual_addresses):
        if not any(is_within(address, remote) for remote in carried):
            pairs[address, None] = None
    return tuple(pairs)


def outbound_blocks(state: ClientState) -> tuple[OutboundBlock, ...]:
    """What holds back all ESP towards a client: a block a pair, so that clients can share them.

    Raises:
        UnblockableError: nothing narrower than everything would do.
    """
    return tuple(map(_block, traffic_pairs(state)))


def blocks_of(
    states: Mapping[ClientId, ClientState],
) -> tuple[dict[ClientId, tuple[OutboundBlock, ...]], dict[ClientId, str]]:
    """Blocks of several clients, and why those that are not among them cannot be blocked."""
    blocks, reasons = {}, {}
    for client, state in states.items():
        try:
            blocks[client] = outbound_blocks(state)
        except UnblockableError as error:
            reasons[client] = str(error)
    return blocks, reasons


def client_routes(state: ClientState) -> tuple[ClientRoute, ...]:
    """Routes to a client's virtual addresses, and to the networks behind it."""
    towards = state.ike_sa.remote.address
    remote = [(child, tuple(map(covering_network, child.remote_selectors))) for child in state.children]
    leased = list(map(network_of, state.ike_sa.virtual_addresses))
    behind: dict[Network, None] = dict.fromkeys(leased)
    for child, networks in remote:
        # Neither everything nor the way to the client itself is behind it.
        itself = (towards, ends_of(child, state.ike_sa)[1])
        behind.update(
            (network, None)
            for network in networks
            if network.prefixlen and not any(address in network for address in itself)
        )
    return tuple(
        _route(
            network,
            towards,
            network in leased,
            [child for child, networks in remote if any(is_within(network, each) for each in networks)],
        )
        for network in behind
    )


def _route(network: Network, towards: IpAddress, is_leased: bool, children: Sequence[ChildSa]) -> ClientRoute:
    # One host: whatever goes there is for the client.
    selectors = () if network.prefixlen == network.max_prefixlen else _local_selectors(children)
    return ClientRoute(
        destination=destination_of(network),
        towards=towards,
        carriers=tuple(SaId(child.outbound_spi, towards) for child in children),
        sources=tuple(dict.fromkeys(map(covering_network, selectors))),
        is_leased=is_leased,
    )


def _local_selectors(children: Iterable[ChildSa]) -> Iterator[TrafficSelector]:
    for child in children:
        yield from child.local_selectors


def sa_pairs(state: ClientState) -> tuple[SaPair, ...]:
    """Of every CHILD_SA."""
    return tuple((outbound_id(state, child), inbound_id(state, child)) for child in state.children)


def counters_of(sas: Sas, pair: SaPair) -> SaCounters | None:
    """None unless both SAs are in the kernel."""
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
    """Counters of every CHILD_SA both of whose SAs are in the kernel."""
    return tuple(found for pair in sa_pairs(state) if (found := counters_of(sas, pair)) is not None)


def children_in(sas: Sas, state: ClientState) -> tuple[ChildSa, ...]:
    """CHILD_SAs that the kernel has whole. Right after a rekey the old one may be half gone."""
    return tuple(
        child
        for child in state.children
        if outbound_id(state, child) in sas and inbound_id(state, child) in sas
    )


def _block(pair: Pair) -> OutboundBlock:
    remote, local = pair
    if local is None:
        return OutboundBlock((_everything_in(remote),))
    if remote.prefixlen == local.prefixlen == 0:
        raise UnblockableError(
            Obstacle.SELECTORS.because("its traffic selectors are everything to everything")
        )
    return OutboundBlock((_everything_in(remote),), (_everything_in(local),))


def pair_of(block: OutboundBlock) -> Pair:
    """Whose traffic a block of `outbound_blocks` holds back."""
    (remote,) = map(covering_network, block.destinations)
    (local,) = map(covering_network, block.sources) if block.sources else (None,)
    return remote, local


def _everything_in(network: Network) -> TrafficSelector:
    return TrafficSelector(
        protocol=0,
        from_port=0,
        to_port=_HIGHEST_PORT,
        start=network.network_address,
        end=network.broadcast_address,
    )
