"""Recovers this gateway's clients after a restart of the IKE daemon (restore) or of gossipsa (adopt)."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set

import msgspec
import trio

from gossipsa.backends.ike_daemon import ActivateIkeSa, ImportClient
from gossipsa.backends.install.backends import IKE_TIMEOUT_S, Backends, Reasons, only, without
from gossipsa.backends.install.client_installer import ClientInstaller
from gossipsa.backends.install.client_parts import (
    Sas,
    blocks_of,
    children_in,
    counters_in,
    outbound_id,
    sa_ids,
    traffic_pairs,
)
from gossipsa.backends.install.deferred_imports import DeferredImports
from gossipsa.backends.install.packet_limits import SENT_MARGIN, fences_as_before, is_fenced, usable_children
from gossipsa.backends.kernel.backend import BlockedTraffic, SetNumbers, SetPacketLimit
from gossipsa.core.model.effects import AdoptClients, ExpectRequest, KeepAddresses, Report, RestoreClient
from gossipsa.core.model.inputs import ClientFailed, ClientLost, ClientRestored, ClientsAdopted, Input
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

__all__ = ["SENT_MARGIN", "ClientKeeper"]

_ADOPTED_AT_ONCE = 256
"""About 10 ms of work."""
_LISTED_WITHIN_S = 0.01
"""Time per client for the IKE daemon's listing, 50 times the usual. After a timeout, all count as absent."""


class ClientKeeper:
    """Carries out AdoptClients, and batches of RestoreClient and ExpectRequest."""

    def __init__(
        self, backends: Backends, installer: ClientInstaller, *, report: Callable[[Report], None]
    ) -> None:
        self._backends = backends
        self._installer = installer
        self._report = report
        self.deferred = DeferredImports(backends, installer, report=report)

    async def restore(self, batch: Sequence[RestoreClient]) -> tuple[Input, ...]:
        """Import clients into a restarted IKE daemon, continuing with the kernel's sequence numbers.

        The IKE daemon cannot install an SA that exists, so the old SAs are deleted first. Their policies go
        before them, or a packet would create a larval SA that is in the way. The block precedes both, so that
        nothing leaves unencrypted. Traffic is interrupted from the block to the unblock.
        """
        # `deferred_imports` handles a client that the old IKE daemon never had, and may have done so already.
        due, done = self._installer.kernel_only, self._backends.imported
        batch = [effect for effect in batch if effect.client not in due and effect.client not in done]
        states = {effect.client: effect.state for effect in batch}
        # A restarted IKE daemon may still be loading its configuration. Traffic flows while we wait.
        unready = await self._backends.ask_ike(
            self._backends.ike.await_configured,
            {client: ImportClient(client=client, state=state) for client, state in states.items()},
        )
        blocks, reasons = blocks_of(without(states, unready))
        reasons |= unready
        reasons |= await self._backends.block(blocks)
        reasons |= await self._backends.block_inbound(without(blocks, reasons))
        untouched = dict.fromkeys(blocks)
        lost: Reasons = {}
        with self._backends.unfenced(blocks):
            try:
                if len(reasons) < len(states):
                    sas = await self._backends.kernel_sas_of(
                        [sa_id for state in states.values() for sa_id in sa_ids(state)]
                    )
                    present, lost = _present(without(states, reasons), sas)
                    reasons |= lost
                    # A record without CHILD_SAs installs no policies: the old ones still carry the traffic.
                    reasons |= await self._backends.for_traffic(
                        self._backends.kernel.delete_outbound_policies,
                        {client: blocks[client] for client, state in present.items() if state.children},
                    )
                    # The remaining clients have lost their policies: a failure from here on loses the client.
                    for client in without(present, reasons):
                        del untouched[client]
                    reasons |= await self._reinstall(states, without(present, reasons), sas)
            except KernelError as error:
                reasons = dict.fromkeys(states, str(error)) | reasons
        await self._backends.unblock(untouched)
        lost |= {client: reason for client, reason in reasons.items() if client in blocks.keys() - untouched}
        return tuple(_outcome(effect, reasons, lost) for effect in batch)

    async def expect_requests(self, batch: Sequence[ExpectRequest]) -> tuple[Input, ...]:
        """Tell the IKE daemon which message IDs the clients use next. Failures are logged."""
        reasons = await self._backends.ask_ike(
            self._backends.ike.expect_requests, {effect.client: effect for effect in batch}
        )
        for client, reason in reasons.items():
            self._report(Report(event="request-unexpected", client=client, detail=reason))
        return ()

    async def delete_unused_routes(self) -> None:
        """Delete the routes, SAs and policies that an earlier instance added for clients that are gone."""
        try:
            answers = await self._backends.delete_unused_routes()
            await self._installer.kernel_only.delete_unadopted()
        except KernelError as error:
            answers = (error,)
        deleted = answers.count(None)
        if deleted:
            self._report(Report(event="unused-routes-deleted", count=deleted))
        for refusal in filter(None, answers):
            self._report(Report(event="route-refused", detail=str(refusal)))

    async def keep_addresses(self, effect: KeepAddresses) -> None:
        """Keep the IKE daemon's pools from leasing these addresses. The core repeats the request."""
        # After a failback, the pools do not know the virtual IP of a client that is not imported yet.
        addresses = dict.fromkeys((*effect.addresses, *self._installer.kernel_only.virtual_addresses()))
        try:
            await self._backends.ike.keep_addresses(tuple(addresses))
        except IkeDaemonError as error:
            self._report(Report(event="addresses-not-kept", detail=str(error)))

    async def adopt(self, effect: AdoptClients) -> tuple[Input, ...]:
        """Find out which clients the IKE daemon still holds, and resume serving them.

        The answer comes in several parts, so that a large number of clients does not delay other tasks.
        """
        states = dict(effect.clients)
        try:
            sas = await self._backends.kernel_sas()
            blocks = await self._backends.blocked_traffic()
            blocked = {client: state for client, state in states.items() if _is_blocked(state, blocks)}
            with self._backends.runtime.fail_after(IKE_TIMEOUT_S + len(states) * _LISTED_WITHIN_S):
                held = await self._backends.ike.adopt_clients(
                    [
                        ImportClient(
                            client=client,
                            state=state,
                            carries_traffic=client not in blocked and _has_packet_limits(state, sas),
                        )
                        for client, state in states.items()
                    ]
                )
            unfinished = await self._drop_unfinished(only(blocked, held))
        except (KernelError, IkeDaemonError, trio.TooSlowError) as error:
            self._report(
                Report(
                    event="adoption-failed",
                    detail=str(error) or "the kernel or the IKE daemon did not answer in time",
                )
            )
            return (ClientsAdopted(clients=(), absent=tuple(states), counters=()),)
        # A blocked client may never have answered, so only those with traffic are adopted from the kernel.
        # A record from a ticket is not enough: the import would install its placeholder keys.
        importable = without(states, (*held, *blocked, *effect.without_keys))
        in_kernel = self._installer.kernel_only.adopt(importable, sas)
        clients, here = tuple(states), frozenset((*held, *in_kernel)).difference(unfinished)
        answers = []
        # An SA that could not be deleted must stay blocked, even if an adopted client shares the block.
        with self._backends.unfenced(unfinished):
            for start in range(0, max(1, len(clients)), _ADOPTED_AT_ONCE):
                await self._backends.runtime.checkpoint()
                part = {client: states[client] for client in clients[start : start + _ADOPTED_AT_ONCE]}
                answers.append(await self._adopt_part(part, here, sas))
        return tuple(answers)

    async def _drop_unfinished(self, blocked: Mapping[ClientId, ClientState]) -> tuple[ClientId, ...]:
        """Remove the clients whose import an earlier instance did not finish, and return them.

        Such a client is blocked and has an outbound SA at sequence number zero, so unblocking it would reuse
        numbers. A served client that has not sent a packet yet is at zero too, but it is not blocked.
        The IKE daemon's state is not enough: charon may activate an IKE_SA together with its segment.

        Raises:
            KernelError: the SAs cannot be read.
        """
        if not blocked:
            return ()
        backends = self._backends
        sas = await backends.kernel_sas_of([sa_id for state in blocked.values() for sa_id in sa_ids(state)])
        unfinished = {
            client: state
            for client, state in blocked.items()
            if _counts_from_zero(state, sas) and not backends.is_blocking(client)
        }
        for client, pairs in blocks_of(unfinished)[0].items():
            backends.expect_blocks(client, pairs)
        await self._installer.undo(unfinished)
        return tuple(unfinished)

    async def _adopt_part(
        self,
        states: Mapping[ClientId, ClientState],
        here: Set[ClientId],
        sas: Sas,
    ) -> ClientsAdopted:
        # The IKE daemon decides, not the kernel: rekeys may have replaced every SA in the record.
        kept = {client: state for client, state in states.items() if client in here}
        await self._take_up(kept)
        return ClientsAdopted(
            clients=tuple(kept),
            absent=tuple(client for client in states if client not in kept),
            counters=tuple(counters for state in kept.values() for counters in counters_in(sas, state)),
        )

    async def _reinstall(
        self, whole: Mapping[ClientId, ClientState], states: Mapping[ClientId, ClientState], sas: Sas
    ) -> Reasons:
        """Delete the kernel's SAs, import, set limits and numbers, unblock, and activate.

        Args:
            whole: the clients with all the CHILD_SAs in their records.
            states: the clients to restore, with only the CHILD_SAs that the kernel has.
        """
        backends, kernel, ike = self._backends, self._backends.kernel, self._backends.ike
        reasons = await backends.for_clients(
            kernel.delete_sas, {client: sa_ids(whole[client]) for client in states}
        )
        imports = {client: ImportClient(client=client, state=state) for client, state in states.items()}
        reasons |= await backends.ask_ike(ike.import_clients, without(imports, reasons))
        reasons |= await self._installer.await_sas(without(states, reasons))
        limits: dict[ClientId, list[SetPacketLimit]] = {}
        numbers: dict[ClientId, list[SetNumbers]] = {}
        for client, state in without(states, reasons).items():
            limits[client], numbers[client] = fences_as_before(state, sas)
        reasons |= await backends.for_clients(kernel.set_packet_limits, limits)
        reasons |= await backends.for_clients(kernel.set_numbers, without(numbers, reasons))
        restored = without(states, reasons)
        backends.mark_fenced(restored)
        await backends.unblock(restored)
        reasons |= await backends.ask_ike(
            ike.activate_clients,
            {
                client: ActivateIkeSa(client=client, message_id_initiator=state.ike_sa.message_id_initiator)
                for client, state in restored.items()
            },
        )
        await self._installer.undo({client: states[client] for client in reasons})
        return reasons

    async def _take_up(self, states: Mapping[ClientId, ClientState]) -> None:
        """Mark adopted clients as served and remove blocks that an earlier instance left."""
        for client, state in states.items():
            self._backends.serve(client, state)
        # Records can arrive late, when this instance is already installing the client.
        blocks, _ = blocks_of(without(states, filter(self._backends.is_blocking, states)))
        for client, of_client in blocks.items():
            self._backends.expect_blocks(client, of_client)
        await self._backends.unblock(blocks)


def _is_blocked(state: ClientState, blocks: BlockedTraffic) -> bool:
    return bool(blocks) and any(pair in blocks or (pair[0], None) in blocks for pair in traffic_pairs(state))


def _has_packet_limits(state: ClientState, sas: Sas) -> bool:
    """False for an import that the IKE daemon carried out after gossipsa had given up and unblocked it."""
    children = children_in(sas, state)
    return bool(children) and all(is_fenced(sas[outbound_id(state, child)]) for child in children)


def _counts_from_zero(state: ClientState, sas: Sas) -> bool:
    outbound = (sas.get(outbound_id(state, child)) for child in state.children)
    return any(sa is not None and sa.sent == sa.packets == 0 for sa in outbound)


def _outcome(effect: RestoreClient, reasons: Reasons, lost: Reasons) -> Input:
    """Return a restore's result. `reasons` has all failures, `lost` those whose SAs are gone."""
    client, epoch = effect.client, effect.epoch
    if client in lost:
        return ClientLost(client=client, epoch=epoch, reason=lost[client])
    if client in reasons:
        return ClientFailed(client=client, epoch=epoch, reason=reasons[client])
    return ClientRestored(client=client, epoch=epoch)


def _present(states: Mapping[ClientId, ClientState], sas: Sas) -> tuple[dict[ClientId, ClientState], Reasons]:
    """Drop the CHILD_SAs that the kernel cannot use. A client that loses all of them fails."""
    present: dict[ClientId, ClientState] = {}
    reasons: Reasons = {}
    for client, state in states.items():
        children = usable_children(state, sas)
        if state.children and not children:
            reasons[client] = "the kernel no longer has a usable SA for the client"
        else:
            present[client] = msgspec.structs.replace(state, children=children)
    return present, reasons
