"""Changes SAs that are in use: sets packet limits, advances sequence numbers and requests rekeys."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence

from gossipsa.backends.install.backends import Backends, without
from gossipsa.backends.install.client_parts import Sas, blocks_of, inbound_id, outbound_id
from gossipsa.backends.install.packet_limits import creator_limit, lane_limit, needs_fence
from gossipsa.backends.install.replay_windows import close_windows
from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.core.model.effects import (
    CloseWindow,
    MoveNumbers,
    RekeyChild,
    RekeyIkeSa,
    RekeyUnknownChildren,
    Report,
)
from gossipsa.core.model.inputs import Input
from gossipsa.errors import GossipsaError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class SequenceNumberFence:
    """Carries out batches of MoveNumbers, CloseWindow and rekey effects, and limits locally negotiated
    SAs."""

    def __init__(self, backends: Backends, *, report: Callable[[Report], None]) -> None:
        self._backends = backends
        self._report = report
        self._fenced: set[SaId] = set()
        """SAs near the shared region whose limits have been set."""
        self._unfenceable: frozenset[ClientId] = frozenset()
        """Clients whose limits the kernel refused at the last reading, so that each is reported only once."""

    async def fence_creators(self, clients: Mapping[ClientId, ClientState], sas: Sas) -> None:
        """Set packet limits on locally negotiated SAs whose sequence numbers are nearing the shared region.

        This is the only change that gossipsa makes to the SAs of a client that this gateway negotiated.

        Args:
            sas: the kernel's SAs, including at least all that need a limit.
        """
        near = {sa_id for sa_id, sa in sas.items() if needs_fence(sa)}
        self._fenced &= near
        near -= self._fenced
        if not near:
            self._unfenceable = frozenset()
            return
        limits = {
            client: [
                creator_limit(sas[sa_id])
                for child in state.children
                if (sa_id := outbound_id(state, child)) in near
            ]
            for client, state in clients.items()
        }
        reasons = await self._backends.for_clients(self._backends.kernel.set_packet_limits, limits)
        self._fenced.update(limit.id for limits_ in without(limits, reasons).values() for limit in limits_)
        for client, reason in without(reasons, self._unfenceable).items():
            self._report(Report(event="fence-refused", client=client, detail=reason))
        self._unfenceable = frozenset(reasons)

    async def move(self, batch: Sequence[MoveNumbers]) -> tuple[Input, ...]:
        """Move outbound SAs to a new range of sequence numbers.

        Traffic is blocked until both the number and the limit are set. With only the limit raised, an SA
        could run into another gateway's numbers. With only the number raised, it would expire.
        """
        backends, kernel = self._backends, self._backends.kernel
        wanted_ids = [
            outbound_id(effect.state, child)
            for effect in batch
            for child in effect.state.children
            if child.outbound_spi == effect.numbers.outbound_spi
        ]
        try:
            sas = await backends.kernel_sas_of(wanted_ids)
        except KernelError as error:
            self._refuse((effect.client for effect in batch), str(error))
            return ()
        limits: dict[ClientId, tuple[SetPacketLimit, ...]] = {}
        numbers: dict[ClientId, tuple[SetNumbers, ...]] = {}
        states = {}
        for effect in batch:
            wanted = effect.numbers
            sa = next(
                (
                    sas.get(outbound_id(effect.state, child))
                    for child in effect.state.children
                    if child.outbound_spi == wanted.outbound_spi
                ),
                None,
            )
            if sa is None:
                self._refuse([effect.client], f"SA {wanted.outbound_spi:08x} is not in the kernel")
                continue
            sent = max(sa.sent, wanted.sent)
            if sent >= wanted.packet_limit:
                self._refuse(
                    [effect.client],
                    f"SA {wanted.outbound_spi:08x} has already passed the end of its sequence number range",
                )
                continue
            states[effect.client] = effect.state
            limits[effect.client] = (lane_limit(sa.id, sent=sent, last=wanted.packet_limit),)
            if wanted.sent > sa.sent:
                numbers[effect.client] = (SetNumbers(id=sa.id, sent=wanted.sent),)
        blocks, reasons = blocks_of({client: states[client] for client in numbers})
        reasons |= await backends.block(blocks)
        reasons |= await backends.for_clients(kernel.set_numbers, without(numbers, reasons))
        reasons |= await backends.for_clients(kernel.set_packet_limits, without(limits, reasons))
        await backends.unblock(blocks)
        for client, reason in reasons.items():
            self._refuse([client], reason)
        return ()

    async def close_windows(self, batch: Sequence[CloseWindow]) -> tuple[Input, ...]:
        """Mark the packets that a former owner received as received here, so they cannot be replayed."""
        changes: dict[ClientId, list[SetNumbers]] = {}
        for effect in batch:
            inbound = {child.inbound_spi: inbound_id(effect.state, child) for child in effect.state.children}
            changes[effect.client] = [
                SetNumbers(
                    id=inbound[entry.inbound_spi],
                    received=entry.received,
                    window_bitmap=entry.window_bitmap or None,
                )
                for entry in effect.counters
                if entry.inbound_spi in inbound
            ]
        reasons = await close_windows(self._backends, changes)
        for client, reason in reasons.items():
            self._report(Report(event="window-open", client=client, detail=reason))
        return ()

    async def rekey(self, batch: Sequence[RekeyChild]) -> tuple[Input, ...]:
        """Rekey CHILD_SAs through a soft expiry in the kernel, or else by asking the IKE daemon."""
        wanted = {
            effect.client: (effect.state, child)
            for effect in batch
            for child in effect.state.children
            if child.outbound_spi == effect.outbound_spi
        }
        deleted = {effect.client: None for effect in batch if effect.by_deletion and effect.client in wanted}
        rekeyed = without(wanted, deleted)
        untold: Iterable[ClientId] = rekeyed
        if self._backends.ike.heeds_expiry:
            ids = {client: [inbound_id(state, child)] for client, (state, child) in rekeyed.items()}
            untold = await self._backends.for_clients(self._backends.kernel.expire_softly, ids)
        ike = self._backends.ike
        for client in (*deleted, *untold):
            _, child = wanted[client]
            try:
                await (ike.delete_child if client in deleted else ike.rekey_child)(client, child)
            except GossipsaError as error:
                self._report(Report(event="rekey-refused", client=client, detail=str(error)))
        return ()

    async def ask_for_rekeys(self, batch: Sequence[RekeyIkeSa | RekeyUnknownChildren]) -> tuple[Input, ...]:
        """Ask the IKE daemon, one client at a time, for the rekeys that the kernel cannot trigger."""
        ike = self._backends.ike
        for effect in batch:
            rekey = ike.rekey_ike_sa if isinstance(effect, RekeyIkeSa) else ike.rekey_unknown_children
            try:
                await rekey(effect.client)
            except GossipsaError as error:
                self._report(Report(event="rekey-refused", client=effect.client, detail=str(error)))
        return ()

    def _refuse(self, clients: Iterable[ClientId], reason: str) -> None:
        for client in clients:
            self._report(Report(event="move-refused", client=client, detail=reason))
