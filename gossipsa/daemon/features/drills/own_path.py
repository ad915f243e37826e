"""Tests the path that this gateway's clients use now.

A synthetic client on the same host would arrive by the loopback interface, for which firewalls have other
rules. So a neighbour plays the client, with an address from this gateway's pool.
"""

import dataclasses
from collections.abc import Callable, Iterator, Sequence

from msgspec.structs import replace

from gossipsa.daemon.features.drills.exchange import Exchange
from gossipsa.daemon.features.drills.messages import (
    POOLS_MAX,
    Play,
    PlayedPool,
    PoolChild,
    Prefix,
    Results,
)
from gossipsa.daemon.features.drills.pools import Child, DrillPool
from gossipsa.daemon.features.drills.settings import DrillSettings
from gossipsa.identifiers import GatewayName
from gossipsa.status import DrillResult

_ANSWER_S = 15.0


async def drill_own_path(
    exchange: Exchange,
    pools: Sequence[DrillPool],
    settings: DrillSettings,
    *,
    own: GatewayName,
    player: GatewayName,
    is_obsolete: Callable[[], bool],
) -> list[DrillResult]:
    """Have `player` run drills through this gateway. Returns at least one result."""
    request = play_request(pools, settings)
    within_s = _ANSWER_S + settings.timeout_s
    answer = await exchange.ask(player, request, within_s=within_s, is_obsolete=is_obsolete)
    found = answer.results if isinstance(answer, Results) else ()
    results = [replace(it, owner=own, dropped_by=it.dropped_by and own) for it in found if it.standby == own]
    return results[: POOLS_MAX * len(settings.targets)] or [
        DrillResult(owner=own, standby=own, cause=f"{player} did not play the synthetic client")
    ]


def play_request(pools: Sequence[DrillPool], settings: DrillSettings) -> Play:
    """Describe the pools with only the children and networks through which a target is tested."""
    played = (
        PlayedPool(name=pool.name, address=pool.reserved[0], children=children)
        for pool in pools
        if pool.reserved and (children := tuple(_children(pool, settings)))
    )
    return Play(
        targets=settings.targets,
        pools=tuple(played)[:POOLS_MAX],
        timeout_ms=round(1000 * settings.timeout_s),
        packet_bytes=settings.packet_bytes,
    )


def requested(request: Play, own: DrillSettings) -> tuple[list[DrillPool], DrillSettings]:
    """The reverse of `play_request`, for the gateway that plays the client."""
    pools = [
        DrillPool(
            name=pool.name,
            networks=(),
            reserved=(pool.address,),
            children=tuple(
                Child(it.connection, it.name, tuple(each.network for each in it.networks))
                for it in pool.children
            ),
        )
        for pool in request.pools
    ]
    return pools, dataclasses.replace(
        own, targets=request.targets, timeout_s=request.timeout_ms / 1000, packet_bytes=request.packet_bytes
    )


def _children(pool: DrillPool, settings: DrillSettings) -> Iterator[PoolChild]:
    left = {each.address for each in settings.targets if each.address.version == pool.reserved[0].version}
    for child in pool.children:
        networks = []
        for network in child.networks:
            if inside := {each for each in left if each in network}:
                left -= inside
                networks.append(Prefix(address=network[0], length=network.prefixlen))
        if networks:
            yield PoolChild(connection=child.connection, name=child.name, networks=tuple(networks))
