"""Imports the clients that only the kernel carries into the IKE daemon, while their traffic is flowing.

The IKE daemon cannot install an SA that exists, and its SAs count from zero. So a client is blocked, its SAs
are read and deleted, and the IKE daemon's SAs continue with their numbers before the block is removed. The
policies stay, and the IKE daemon replaces them with its own. The client has no traffic meanwhile, so few are
imported at a time.

If the import fails, the client stays blocked. Nothing can then be sent under its keys, so a later attempt can
still continue with the numbers that were read.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Protocol

from msgspec.structs import replace

from gossipsa.backends.ike_daemon import ActivateIkeSa, ImportClient
from gossipsa.backends.install.backends import Backends, Reasons, only, without
from gossipsa.backends.install.client_installer import ClientInstaller, States
from gossipsa.backends.install.client_parts import Sas, blocks_of, sa_ids, sa_pairs
from gossipsa.backends.install.packet_limits import CREATOR_LAST, fences_as_before
from gossipsa.backends.kernel.backend import KernelSa, SaId, SetNumbers, SetPacketLimit
from gossipsa.core.model.effects import Effect, Report
from gossipsa.core.model.inputs import ClientImported, ClientLeftPassive, ClientNotImported, Input
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

FAILURES_MAX = 3
"""After this many failed imports, a client is released to its replicas."""
_PAUSE_S = 0.07
"""The interruption of traffic that the size of a batch aims at."""
_FIRST_BATCH = 2
_BATCH_MAX = 32


class ImportDeferred(Effect, frozen=True):
    """Imports a client if only the kernel carries it. The driver queues this effect, not the core."""

    client: ClientId


class _OfClient(Protocol):
    @property
    def client(self) -> ClientId: ...


class DeferredImports:
    """Carries out ImportDeferred, and the first part of every effect that needs the IKE daemon."""

    def __init__(
        self, backends: Backends, installer: ClientInstaller, *, report: Callable[[Report], None]
    ) -> None:
        self._backends = backends
        self._installer = installer
        self._clients = installer.kernel_only
        self._report = report
        self._importing = backends.runtime.new_lock()
        self._batch = _FIRST_BATCH

    @property
    def background_size(self) -> int:
        """How many clients to queue at a time. A client that sends an IKE request has to wait for them.

        They share one activation, whose cost grows with the number of the IKE daemon's clients.
        """
        return _BATCH_MAX

    async def import_clients(self, batch: Sequence[_OfClient]) -> tuple[Input, ...]:
        """Import those of the clients that are due. A client that gets no answer is still due."""
        states = {each.client: self._clients[each.client].state for each in batch if self._is_due(each)}
        if not states:
            return ()
        runtime = self._backends.runtime
        imported: list[ClientId] = []
        async with self._importing:
            waiting, lost = await self._sort_out(states)
            while waiting:
                some, waiting, began_s = waiting[: self._batch], waiting[self._batch :], runtime.now_s()
                done = await self._replace_sas(only(states, some), lost)
                imported += done
                if len(done) < len(some):
                    # The IKE daemon may have died or stalled. Do not interrupt further clients.
                    break
                fitting = int(len(some) * _PAUSE_S / max(runtime.now_s() - began_s, 1e-6))
                self._batch = max(1, min(fitting, 2 * self._batch, _BATCH_MAX))
            self._clients.forget(lost)
            answers = await self._activate(only(states, imported))
        return (*answers, *(ClientNotImported(client=client, reason=why) for client, why in lost.items()))

    def _is_due(self, effect: _OfClient) -> bool:
        return self._clients.is_due(effect.client)

    async def _sort_out(self, states: States) -> tuple[list[ClientId], Reasons]:
        """Return the clients that can be imported now, and the reasons for those that never can."""
        backends, abandoned = self._backends, self._installer.abandoned
        if abandoned.is_unconfirmed:
            await abandoned.settle()
        if abandoned.is_unconfirmed:
            return [], {}
        imports = _imports(states)
        unready = await backends.ask_ike(backends.ike.await_configured, imports)
        checked = await backends.check_clients(imports)
        lost = {client: reason for client, reason in checked.items() if reason}
        # The import would replace the policies of the peer's newer connection.
        reason = "in-use: the client has reconnected to this gateway"
        lost |= {client: reason for client, state in states.items() if backends.is_displaced(client, state)}
        return list(without(checked, (*unready, *lost))), lost

    async def _replace_sas(self, states: States, lost: Reasons) -> list[ClientId]:
        """Let the IKE daemon replace the SAs. Return the clients that succeeded, and add to `lost`."""
        backends, kernel = self._backends, self._backends.kernel
        states = await self._interrupt(states)
        limits: dict[ClientId, list[SetPacketLimit]] = {}
        numbers: dict[ClientId, list[SetNumbers]] = {}
        for client, state in states.items():
            saved = self._clients[client].saved or {}
            if all(inbound in saved for _, inbound in sa_pairs(state)):
                limits[client], numbers[client] = fences_as_before(state, _expired(state, saved) | saved)
            else:
                lost[client] = "the kernel no longer has the client's SAs"
        states = only(states, limits)
        reasons = await backends.for_clients(kernel.delete_sas, {c: sa_ids(s) for c, s in states.items()})
        imported = backends.imported
        reasons |= await backends.ask_ike(backends.ike.import_clients, _imports(without(states, reasons)))
        reasons |= await self._installer.await_sas(without(states, reasons))
        reasons |= await backends.for_clients(kernel.set_packet_limits, without(limits, reasons))
        reasons |= await backends.for_clients(kernel.set_numbers, without(numbers, reasons))
        done = list(without(states, reasons))
        imported.update(done)
        await self._resume(done)
        await self._abandon(only(states, reasons))
        for client, reason in reasons.items():
            self._report(Report(event="import-failed", client=client, detail=reason))
            self._clients[client].failures += 1
            if self._clients[client].failures >= FAILURES_MAX:
                lost[client] = reason
        return done

    async def _interrupt(self, states: States) -> States:
        """Block the clients and save their SAs. Return those for which that is done."""
        backends = self._backends
        flowing = {client: state for client, state in states.items() if self._clients[client].saved is None}
        for client in flowing:
            self._clients[client].stays_blocked = backends.is_blocking(client)
        backends.mark_unfenced(flowing)
        blocked = without(flowing, await backends.block(blocks_of(flowing)[0]))
        blocked = without(blocked, await backends.block_inbound(blocked))
        with suppress(KernelError):
            sas = await backends.kernel_sas_of([sa_id for each in blocked.values() for sa_id in sa_ids(each)])
            for client, state in blocked.items():
                self._clients[client].saved = {sa_id: sas[sa_id] for sa_id in sa_ids(state) if sa_id in sas}
        untouched = [client for client in flowing if self._clients[client].saved is None]
        await self._resume(untouched)
        return without(states, untouched)

    async def _resume(self, clients: Sequence[ClientId]) -> None:
        self._backends.mark_fenced(clients)
        unblocked = [client for client in clients if not self._clients[client].stays_blocked]
        for client, reason in (await self._backends.unblock(unblocked)).items():
            self._report(Report(event="unblock-refused", client=client, detail=reason))
        await self._backends.unblock_inbound(clients)

    async def _abandon(self, states: States) -> None:
        """Delete what a failed import has installed.

        The saved replay windows stay as they are. The new SAs started with empty ones, and the inbound block
        has dropped whatever they received.
        """
        if not states:
            return
        backends = self._backends
        ids = {client: sa_ids(state) for client, state in states.items()}
        with self._installer.abandoned.rolling_back(states):
            await backends.for_clients(backends.with_retries(backends.kernel.delete_sas), ids)
            await backends.forget(states)

    async def _activate(self, states: States) -> list[Input]:
        """Let the IKE daemon answer the imported clients, and pass it the requests that it has missed."""
        activations = {
            client: ActivateIkeSa(client=client, message_id_initiator=state.ike_sa.message_id_initiator)
            for client, state in states.items()
        }
        reasons = await self._backends.ask_ike(self._backends.ike.activate_clients, activations)
        requests = [each for client in without(states, reasons) for each in self._clients[client].requests]
        self._clients.forget(states)
        for client, reason in reasons.items():
            self._report(Report(event="activation-failed", client=client, detail=reason))
        for request in requests:
            assert self._clients.paths is not None
            # If this fails, the client retransmits its request.
            with suppress(KernelError):
                await self._clients.paths.redeliver(request)
        return [
            ClientLeftPassive(client=client) if client in reasons else ClientImported(client=client)
            for client in states
        ]


def _imports(states: States) -> dict[ClientId, ImportClient]:
    return {client: ImportClient(client=client, state=state) for client, state in states.items()}


def _expired(state: ClientState, sas: Sas) -> dict[SaId, KernelSa]:
    """Describe the outbound SAs that their packet limit has deleted: as SAs that can send nothing.

    The IKE daemon must have such a CHILD_SA in order to rekey it.
    """
    return {
        outbound: replace(sas[inbound], id=outbound, sent=CREATOR_LAST, packet_limit=CREATOR_LAST)
        for outbound, inbound in sa_pairs(state)
        if outbound not in sas
    }
