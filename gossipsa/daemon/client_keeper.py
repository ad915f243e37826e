"""Keeps clients that are here already: after the IKE daemon restarted, and after we did."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence, Set

import msgspec
import trio

from gossipsa.core.effects import AdoptClients, ExpectRequest, KeepAddresses, Report, RestoreClient
from gossipsa.core.inputs import ClientFailed, ClientLost, ClientRestored, ClientsAdopted, Input
from gossipsa.daemon.backends import IKE_TIMEOUT_S, Backends, Reasons, without
from gossipsa.daemon.client_installer import ClientInstaller
from gossipsa.daemon.client_parts import (
    Sas,
    blocks_of,
    children_in,
    counters_in,
    inbound_id,
    outbound_id,
    sa_ids,
)
from gossipsa.daemon.ike_daemon import ActivateClient, ImportClient
from gossipsa.daemon.packet_limits import last_number_of, limit_as_before
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.kernel.backend import SetNumbers, SetPacketLimit

SENT_MARGIN = 4096
"""Numbers left out when an SA is installed anew: packets that had passed the block when it came may have been
numbered after the counters were read, and a large one has a number for each of its segments."""

_ADOPTED_AT_ONCE = 256
"""Some 10 ms of work."""
_LISTED_WITHIN_S = 0.01
"""A client: fifty times what it takes. Those of whom the IKE daemon has not told by then count as gone."""


class ClientKeeper:
    """Carries out RestoreClient and ExpectRequest in batches, no client twice in one, and AdoptClients."""

    def __init__(
        self, backends: Backends, installer: ClientInstaller, *, report: Callable[[Report], None]
    ) -> None:
        self._backends = backends
        self._installer = installer
        self._report = report

    async def restore(self, batch: Sequence[RestoreClient]) -> tuple[Input, ...]:
        """Put clients back into a restarted IKE daemon, with the numbers that the kernel still has.

        The daemon can install only SAs that are not there, so the kernel's go first; their policies before
        them, or a packet would leave a larval SA in the way; and the block before all, since nothing may go
        out in the clear meanwhile. Traffic rests from the block to the unblock.
        """
        states = {effect.client: effect.state for effect in batch}
        # A daemon that is up has yet to load its configuration: traffic goes on meanwhile.
        unready = await self._backends.ask_ike(
            self._backends.ike.await_configured,
            {client: ImportClient(client=client, state=state) for client, state in states.items()},
        )
        blocks, reasons = blocks_of(without(states, unready))
        reasons |= unready
        reasons |= await self._backends.block(blocks)
        untouched = dict.fromkeys(blocks)
        lost: Reasons = {}
        try:
            if len(reasons) < len(states):
                sas = await self._backends.kernel_sas_of(
                    [sa_id for state in states.values() for sa_id in sa_ids(state)]
                )
                present, lost = _present(without(states, reasons), sas)
                reasons |= lost
                reasons |= await self._backends.for_traffic(
                    self._backends.kernel.delete_outbound_policies,
                    {client: blocks[client] for client in present},
                )
                # From here on there is no way back for those that are left.
                for client in without(present, reasons):
                    del untouched[client]
                reasons |= await self._reinstall(states, without(present, reasons), sas)
        except KernelError as error:
            reasons = dict.fromkeys(states, str(error)) | reasons
        await self._backends.unblock(untouched)
        lost |= {client: reason for client, reason in reasons.items() if client in blocks.keys() - untouched}
        return tuple(_outcome(effect, reasons, lost) for effect in batch)

    async def expect_requests(self, batch: Sequence[ExpectRequest]) -> tuple[Input, ...]:
        """Have the IKE daemon wait for what clients ask now. Refusals are reported; nothing is answered."""
        reasons = await self._backends.ask_ike(
            self._backends.ike.expect_requests, {effect.client: effect for effect in batch}
        )
        for client, reason in reasons.items():
            self._report(Report(event="request-unexpected", client=client, detail=reason))
        return ()

    async def delete_unused_routes(self) -> None:
        """Withdraw what an earlier boot announced and nobody here serves."""
        try:
            answers = await self._backends.delete_unused_routes()
        except KernelError as error:
            answers = (error,)
        deleted = answers.count(None)
        if deleted:
            self._report(Report(event="unused-routes-deleted", count=deleted))
        for refusal in filter(None, answers):
            self._report(Report(event="route-refused", detail=str(refusal)))

    async def keep_addresses(self, effect: KeepAddresses) -> None:
        """Have the IKE daemon's pools lease none of these. It is said again, also to a daemon that starts."""
        try:
            await self._backends.ike.keep_addresses(effect.addresses)
        except IkeDaemonError as error:
            self._report(Report(event="addresses-not-kept", detail=str(error)))

    async def adopt(self, effect: AdoptClients) -> tuple[Input, ...]:
        """Find out which clients kernel and IKE daemon still hold, and take up with them.

        There may be very many: they are told of part by part, and others have their turn in between.
        """
        states = dict(effect.clients)
        try:
            sas = await self._backends.kernel_sas()
            with trio.fail_after(IKE_TIMEOUT_S + len(states) * _LISTED_WITHIN_S):
                held = await self._backends.ike.adopt_clients(
                    [ImportClient(client=client, state=state) for client, state in states.items()]
                )
        except (KernelError, IkeDaemonError, trio.TooSlowError) as error:
            self._report(
                Report(
                    event="adoption-failed",
                    detail=str(error) or "the kernel or the IKE daemon did not answer in time",
                )
            )
            return (ClientsAdopted(clients=(), absent=tuple(states), counters=()),)
        clients, here = tuple(states), frozenset(held)
        answers = []
        for start in range(0, max(1, len(clients)), _ADOPTED_AT_ONCE):
            await trio.lowlevel.checkpoint()
            part = {client: states[client] for client in clients[start : start + _ADOPTED_AT_ONCE]}
            answers.append(await self._adopt_part(part, here, sas))
        return tuple(answers)

    async def _adopt_part(
        self,
        states: Mapping[ClientId, ClientState],
        here: Set[ClientId],
        sas: Sas,
    ) -> ClientsAdopted:
        # Whom the daemon holds is here, whatever the kernel has: rekeys may have replaced every SA we knew.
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
        """Delete kernel SAs, import, set limits and numbers, unblock, activate.

        Args:
            whole: the clients with all the CHILD_SAs that they are said to have.
            states: those to restore, with the CHILD_SAs that the kernel has.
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
            limits[client], numbers[client] = _fences_as_before(state, sas)
        reasons |= await backends.for_clients(kernel.set_packet_limits, limits)
        reasons |= await backends.for_clients(kernel.set_numbers, without(numbers, reasons))
        restored = without(states, reasons)
        await backends.unblock(restored)
        reasons |= await backends.ask_ike(
            ike.activate_clients,
            {
                client: ActivateClient(client=client, message_id_initiator=state.ike_sa.message_id_initiator)
                for client, state in restored.items()
            },
        )
        await self._installer.undo({client: states[client] for client in reasons})
        return reasons

    async def _take_up(self, states: Mapping[ClientId, ClientState]) -> None:
        """What an earlier boot left half done: blocks go. SAs stay as they are."""
        for client, state in states.items():
            self._backends.serve(client, state)
        blocks, _ = blocks_of(states)
        for client, of_client in blocks.items():
            self._backends.expect_blocks(client, of_client)
        await self._backends.unblock(blocks)


def _outcome(effect: RestoreClient, reasons: Reasons, lost: Reasons) -> Input:
    """What came of a client. `reasons`: why it was not restored; `lost`: those whose SAs are gone."""
    client, epoch = effect.client, effect.epoch
    if client in lost:
        return ClientLost(client=client, epoch=epoch, reason=lost[client])
    if client in reasons:
        return ClientFailed(client=client, epoch=epoch, reason=reasons[client])
    return ClientRestored(client=client, epoch=epoch)


def _present(states: Mapping[ClientId, ClientState], sas: Sas) -> tuple[dict[ClientId, ClientState], Reasons]:
    """The clients without the CHILD_SAs that the kernel lacks; those that have none left fail."""
    present: dict[ClientId, ClientState] = {}
    reasons: Reasons = {}
    for client, state in states.items():
        children = tuple(
            child
            for child in children_in(sas, state)
            if (outbound := sas[outbound_id(state, child)]).sent < last_number_of(outbound)
        )
        if state.children and not children:
            reasons[client] = "the kernel no longer has a usable SA for the client"
        else:
            present[client] = msgspec.structs.replace(state, children=children)
    return present, reasons


def _fences_as_before(state: ClientState, sas: Sas) -> tuple[list[SetPacketLimit], list[SetNumbers]]:
    limits: list[SetPacketLimit] = []
    numbers: list[SetNumbers] = []
    for child in state.children:
        outbound, inbound = sas[outbound_id(state, child)], sas[inbound_id(state, child)]
        # The margin must leave a number, or the limit would end what is restored.
        sent = max(outbound.sent, min(outbound.sent + SENT_MARGIN, last_number_of(outbound) - 1))
        limits.append(limit_as_before(outbound, sent=sent))
        numbers.append(SetNumbers(id=outbound.id, sent=sent))
        numbers.append(
            SetNumbers(id=inbound.id, received=inbound.received, window_bitmap=inbound.window_bitmap)
        )
    return limits, numbers
