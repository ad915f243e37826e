"""Shows the core what the kernel does with the clients' packets, and lifts blocks that nothing holds."""

from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress

import trio
from msgspec.structs import replace

from gossipsa.backends.batches import pause_if_many
from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.kernel.inbound_watch import InboundWatch
from gossipsa.backends.kernel.outbound_watch import OutboundWatch
from gossipsa.backends.kernel.xfrm.upkeep.esp_samples import EspSampler, read_drop_counts, read_udp_drops
from gossipsa.backends.kernel.xfrm.upkeep.policy_check import PolicyCheck
from gossipsa.backends.reconciler.client_parts import sa_ids, sa_pairs
from gossipsa.core.model.inputs import EspObserved, EspSample
from gossipsa.daemon.clients.refused_replies import RefusedReplies
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState

_BLOCKS_S, _BLOCKS_SHARE = 3.0, 0.01
"""The shortest interval between two listings of the blocks, and the largest share of time for them."""


class EspWitness:
    """Accompanies each reading of the counters.

    Args:
        damaged: returns `EspObserved.damaged`.
    """

    def __init__(
        self,
        nat_port: int,
        replies: RefusedReplies,
        policies: PolicyCheck,
        *,
        damaged: Callable[[], frozenset[ClientId]],
    ) -> None:
        self._sampler, self._watch = EspSampler(nat_port), InboundWatch()
        self._outbound = OutboundWatch()
        self._replies, self._policies, self._damaged = replies, policies, damaged
        self._samples: list[EspSample] = []
        self._counts = read_drop_counts()
        self._nat_port, self._ike_drops = nat_port, read_udp_drops(nat_port)

    def close(self) -> None:
        """Stop sampling, until the next reading."""
        self._sampler.close()

    def before_reading(self) -> None:
        self._samples = self._sampler.read()

    async def after_reading(
        self,
        sas: Mapping[SaId, KernelSa],
        changed: Collection[KernelSa],
        clients: Mapping[ClientId, ClientState],
        addresses: Collection[IpAddress],
        served: Mapping[SaId, object],
        *,
        gone: Collection[SaId] | None = None,
    ) -> EspObserved:
        """`addresses` are the local ones that have clients, and `served` has the clients' SAs."""
        await pause_if_many(changed)
        observed = self._watch.take(sas, changed, self._samples, gone)
        await pause_if_many(changed)
        before, counts = self._counts, read_drop_counts()
        self._counts = counts
        has_drops = before is None or counts is None or before.inbound != counts.inbound
        await self._sampler.aim(observed.accepted, self._watch.stalled(addresses), has_drops=has_drops)
        if before and counts and before.unrouted != counts.unrouted:
            for address in addresses:
                self._replies.suspect(address)
        refused = await self._replies.among(clients, observed.accepted)
        damaged = self._damaged()
        behind = self._outbound.set_back(sas, changed, served, gone)
        set_back = frozenset(
            (client, outbound.spi)
            for client, state in (clients.items() if behind else ())
            for outbound, _ in sa_pairs(state)
            if outbound in behind
        )
        self._policies.offer(sas, served)
        if unusable := self._policies.unusable:
            damaged |= {client for client, state in clients.items() if not unusable.isdisjoint(sa_ids(state))}
        ike_drops, self._ike_drops = self._ike_drops, read_udp_drops(self._nat_port)
        overflow = self._ike_drops > ike_drops
        return replace(
            observed, damaged=damaged, refused=refused, set_back=set_back, has_ike_overflow=overflow
        )


async def watch_blocks(lift_surplus: Callable[[], Awaitable[None]]) -> None:
    """Call the function from time to time while the kernel drops packets at blocks, until cancelled."""
    counts, took_s = read_drop_counts(), 0.0
    while True:
        await trio.sleep(max(_BLOCKS_S, took_s / _BLOCKS_SHARE))
        before, counts, began_s = counts, read_drop_counts(), trio.current_time()
        if before is None or counts is None or before.blocked != counts.blocked:
            with suppress(KernelError):
                await lift_surplus()
        took_s = min(trio.current_time() - began_s, 1)
