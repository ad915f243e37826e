"""Installs clients in the kernel and the IKE daemon, activates them and removes them.

The order of the steps keeps sequence numbers unique. Outbound traffic is blocked before the IKE daemon
installs SAs, whose numbers begin at zero. It stays blocked until limits and numbers are set and the core
allows traffic. Where it can, an installation bypasses the IKE daemon: see `kernel_only`.

The simulator runs these procedures with faults between the steps: see `sim/install`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Protocol

from gossipsa.backends.ike_daemon import ActivateIkeSa as IkeActivation
from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.install.abandoned_imports import AbandonedImports
from gossipsa.backends.install.backends import Backends, Reasons, only, without
from gossipsa.backends.install.client_parts import blocks_of, client_routes, counters_in, sa_ids, sa_pairs
from gossipsa.backends.install.kernel_only import KernelOnlyClients
from gossipsa.backends.install.packet_limits import lane_limit
from gossipsa.backends.install.replay_windows import DeletedWindows
from gossipsa.backends.kernel.backend import SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.data_paths import DataPaths, NewDataPath
from gossipsa.core.model.effects import (
    ActivateClient,
    Effect,
    InstallClient,
    RemoveClient,
    Report,
    RouteClient,
    StartForwarding,
    UnblockClient,
)
from gossipsa.core.model.inputs import (
    ClientActivated,
    ClientFailed,
    ClientInstalled,
    ClientRemoved,
    ForwardingStarted,
    Input,
    RouteInherited,
)
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState, SaCounters

States = Mapping[ClientId, ClientState]

_SAS_WAIT_S = 1.0
"""How long to wait for the next imported SA to appear in the kernel."""
_SAS_POLL_S = 0.02


class RouteAnew(Effect, frozen=True):
    """Refreshes the routes of a client that has new SAs. The daemon queues this effect, not the core."""

    client: ClientId
    state: ClientState


class ClientGuards(Protocol):
    """Keeps traffic between clients from leaving unencrypted once they are on different gateways."""

    def is_own(self, state: ClientState) -> bool:
        """Tell whether a client's networks belong to this gateway."""

    async def guard_arriving(self, states: States) -> Reasons:
        """Guard the networks of clients that move here. A client with a reason must not be installed."""

    async def guard_own(self) -> None:
        """Guard this gateway's own client networks, because one of its clients moves away."""


class ClientInstaller:
    """Carries out batches of effects. A batch has one kind of effect and names each client once.

    Activation and removal have two parts each, so that the kernel's part never waits for the IKE daemon.

    Args:
        before_removal: awaited with clients that are blocked and still have their policies.
    """

    def __init__(
        self,
        backends: Backends,
        *,
        report: Callable[[Report], None],
        guards: ClientGuards | None = None,
        data_paths: DataPaths | None = None,
        before_removal: Callable[[States], Awaitable[None]] | None = None,
    ) -> None:
        self._before_removal = before_removal
        self._backends = backends
        self._guards = guards
        self._report = report
        self.abandoned = AbandonedImports(backends)
        self.kernel_only = KernelOnlyClients(backends, data_paths)
        self._first_reasons: Reasons = {}
        self._forwarding: dict[ClientId, None] = {}
        """Clients that are routed and unblocked, but not activated."""
        self._last_counters: dict[ClientId, tuple[SaCounters, ...]] = {}
        self._deleted_windows = DeletedWindows()

    @property
    def called(self) -> int:
        """The number of clients that are installed, but have no traffic yet."""
        return len(self._backends.awaiting_answer) - len(self._forwarding)

    async def install(self, batch: Sequence[InstallClient]) -> tuple[Input, ...]:
        """Block traffic, then install the SAs with their limits and numbers. Roll back clients that fail."""
        states = {effect.client: effect.state for effect in batch}
        reasons = await self.abandoned.in_the_way(states)
        limits: dict[ClientId, list[SetPacketLimit]] = {}
        numbers: dict[ClientId, list[SetNumbers]] = {}
        for effect in batch:
            try:
                limits[effect.client], numbers[effect.client] = self._fences(effect)
            except ValueError as error:
                reasons[effect.client] = str(error)
        for effect in batch:
            if effect.is_beside and effect.client not in reasons:
                # Another connection of the same peer is served here, so sharing its addresses is fine.
                self._backends.serve(effect.client, effect.state)
                self._backends.note_moved([effect.client])
        traffic, unblockable = blocks_of(without(states, reasons))
        reasons |= unblockable
        reasons |= self._backends.in_use(traffic)
        if self._guards is not None:
            # Before the import: from then on the kernel decrypts and forwards the clients' packets.
            reasons |= await self._guards.guard_arriving(without(states, reasons))
        blocks = without(traffic, reasons)
        reasons |= await self._backends.block(blocks)
        # `block` skips the traffic of served clients, and one may have connected since the first check.
        reasons |= self._backends.in_use(without(blocks, reasons))

        tried = without(states, reasons)
        paths = {
            effect.client: NewDataPath(
                state=effect.state, limits=limits[effect.client], numbers=numbers[effect.client]
            )
            for effect in batch
            if effect.client in tried and _can_wait_for_import(effect)
        }
        with self._backends.unfenced(tried):
            reasons |= await self.kernel_only.delete_inherited(tried, numbers)
            reasons |= await self.kernel_only.delete_superseded(without(tried, reasons))
            direct, refused = await self.kernel_only.install(without(paths, reasons))
            reasons |= refused
            reasons |= await self._import(without(tried, (*reasons, *direct)), limits, numbers)
            # The client may have reconnected to this gateway in the meantime.
            reasons |= self._backends.in_use(without(blocks, reasons))
            if failed := only(tried, reasons):
                # A client of a service address has kept sending, so its SAs have received packets.
                await self._note_last_counters(failed)

        self._backends.awaiting_answer.update(dict.fromkeys(without(states, reasons)))
        await self.undo(failed)
        # Clients that were blocked, perhaps partly, but never imported.
        await self._backends.unblock([client for client in blocks if client not in tried])
        for effect in batch:
            if effect.is_beside and effect.client in reasons:
                self._backends.leave(effect.client)
        return tuple(
            ClientFailed(
                client=effect.client,
                epoch=effect.epoch,
                reason=reasons[effect.client],
                counters=self._last_counters.pop(effect.client, ()),
            )
            if effect.client in reasons
            else ClientInstalled(client=effect.client, epoch=effect.epoch)
            for effect in batch
        )

    async def _import(
        self,
        states: States,
        limits: Mapping[ClientId, list[SetPacketLimit]],
        numbers: Mapping[ClientId, list[SetNumbers]],
    ) -> Reasons:
        """Let the IKE daemon install blocked clients, then set the limits and numbers of their SAs."""
        backends, kernel = self._backends, self._backends.kernel
        imports = {client: ImportClient(client=client, state=state) for client, state in states.items()}
        reasons = await backends.block_inbound(states)
        reasons |= await backends.ask_ike(backends.ike.import_clients, without(imports, reasons))
        reasons |= await self.await_sas(without(states, reasons))
        # Routes can be checked only now, because the SAs determine the interface.
        reasons |= await backends.check_routes(without(states, reasons))
        await self.kernel_only.learn(without(states, reasons))
        # Limits before numbers: a count beyond a limit of the IKE daemon's own would make the SA expire.
        reasons |= await backends.for_clients(
            kernel.set_packet_limits, only(limits, without(states, reasons))
        )
        reasons |= await backends.for_clients(kernel.set_numbers, only(numbers, without(states, reasons)))
        # The client may send before the activation, at a service address or just after its response.
        await backends.unblock_inbound(without(states, reasons))
        return reasons

    async def await_sas(self, states: States) -> Reasons:
        """Wait until the imported SAs are in the kernel. Return the clients whose SAs never appeared.

        The timeout restarts whenever another client's SAs appear, so a slow import does not fail.
        """
        runtime = self._backends.runtime
        missing = {client: sa_ids(state) for client, state in states.items()}
        progress_s = runtime.now_s()
        while missing:
            try:
                present = await self._backends.kernel_sas_of(
                    [each for ids in missing.values() for each in ids]
                )
            except KernelError as error:
                return dict.fromkeys(missing, str(error))
            left = {client: ids for client, ids in missing.items() if not present.keys() >= set(ids)}
            if len(left) < len(missing):
                progress_s = runtime.now_s()
            elif runtime.now_s() - progress_s >= _SAS_WAIT_S:
                break
            missing = left
            if missing:
                await runtime.sleep(_SAS_POLL_S)
        return dict.fromkeys(missing, "the IKE daemon did not install the client's SAs; see its log")

    async def start_forwarding(self, batch: Sequence[StartForwarding]) -> tuple[Input, ...]:
        """Add routes and unblock traffic before the clients have answered. Activation retries a failure."""
        batch = [effect for effect in batch if effect.client in self._backends.awaiting_answer]
        misrouted = await self._add_routes(batch)
        routed = {effect.client: effect.state for effect in batch if effect.client not in misrouted}
        refused = await self._backends.unblock(routed)
        for client, blocks in blocks_of(only(routed, refused))[0].items():
            self._backends.expect_blocks(client, blocks)
        self._forwarding.update(dict.fromkeys(without(routed, refused)))
        return tuple(
            ForwardingStarted(client=effect.client, epoch=effect.epoch)
            for effect in batch
            if effect.client in self._forwarding
        )

    async def _add_routes(self, batch: Sequence[ActivateClient | StartForwarding]) -> Reasons:
        """Route arriving clients. Return those whose traffic would bypass their SAs if it were unblocked."""
        states = {effect.client: effect.state for effect in batch}
        for effect in batch:
            self._backends.raise_generation(effect.client, effect.epoch.counter + effect.route_offset)
        self._backends.note_moved(states)
        refused = await self._backends.route(states, moved=True)
        self._report_routes(refused)
        return await self._backends.check_routes(only(states, refused))

    async def let_through(self, batch: Sequence[ActivateClient]) -> tuple[Input, ...]:
        """First part of an activation: add routes, then unblock traffic.

        This precedes the IKE daemon's part, so traffic flows even if the IKE daemon refuses: the client has
        already switched to this gateway. Routes come first because packets could otherwise take a path on
        which no SA matches them.

        For a client that is already active, an activation only changes message IDs: this part skips it.
        For a client that only the kernel carries, this part is the whole activation.
        """
        in_kernel = [effect for effect in batch if effect.client in self.kernel_only]
        batch = [effect for effect in batch if effect.client in self._backends.awaiting_answer]
        closed = [effect for effect in batch if effect.client not in self._forwarding]
        misrouted = await self._add_routes(closed)
        self._first_reasons |= await self._backends.unblock(
            [
                effect.client
                for effect in closed
                if not effect.stays_blocked and effect.client not in misrouted
            ]
        )
        for effect in batch:
            del self._backends.awaiting_answer[effect.client]
            self._forwarding.pop(effect.client, None)
        for effect in in_kernel:
            self.kernel_only.activate(effect.client, message_id_initiator=effect.message_id_initiator)
        return _activated(
            in_kernel, self._take_first_reasons(effect.client for effect in in_kernel), is_kernel_only=True
        )

    async def activate(self, batch: Sequence[ActivateClient]) -> tuple[Input, ...]:
        """Second part of an activation: let the IKE daemon answer the client."""
        batch = [effect for effect in batch if effect.client not in self.kernel_only]
        activations = {
            effect.client: IkeActivation(
                client=effect.client,
                message_id_initiator=effect.message_id_initiator,
                ike_sa=effect.state.ike_sa.spis,
            )
            for effect in batch
        }
        reasons = self._take_first_reasons(activations)
        reasons |= await self._backends.ask_ike(self._backends.ike.activate_clients, activations)
        return _activated(batch, reasons, is_kernel_only=False)

    async def unblock(self, batch: Sequence[UnblockClient]) -> tuple[Input, ...]:
        """Unblock the traffic of active clients. Failures are logged; the core gets no answer."""
        blocks, _ = blocks_of({effect.client: effect.state for effect in batch})
        for client, of_client in blocks.items():
            self._backends.expect_blocks(client, of_client)
        for client, reason in (await self._backends.unblock([effect.client for effect in batch])).items():
            self._report(Report(event="unblock-refused", client=client, detail=reason))
        return ()

    async def cut_off(self, batch: Sequence[RemoveClient]) -> tuple[Input, ...]:
        """First part of a removal: block traffic and delete the SAs, so their keys are no longer used."""
        states = {effect.client: effect.state for effect in batch}
        for client in states:
            self._backends.leave(client)
            self._backends.awaiting_answer.pop(client, None)
            self._forwarding.pop(client, None)
        self.kernel_only.forget(states)
        # With its SAs gone and its policy still there, a packet would make the kernel ask the IKE daemon for
        # a new CHILD_SA, and leave a larval SA that fails the next import.
        blocks, _ = blocks_of(states)
        await self._backends.block(blocks)
        await self._note_last_counters(states)
        self._first_reasons |= await self._delete_sas(states)
        return ()

    async def remove(self, batch: Sequence[RemoveClient]) -> tuple[Input, ...]:
        """Second part of a removal: delete everything else, without notifying the client."""
        states = {effect.client: effect.state for effect in batch}
        own = [client for client, state in states.items() if self._guards and self._guards.is_own(state)]
        if self._guards is not None and own:
            await self._guards.guard_own()
        reasons = await self._clear_away(states, self._take_first_reasons(states), own=own)
        for client in reasons:
            self._last_counters.pop(client, None)
        return tuple(
            ClientFailed(client=effect.client, epoch=effect.epoch, reason=reasons[effect.client])
            if effect.client in reasons
            else ClientRemoved(
                client=effect.client,
                epoch=effect.epoch,
                counters=self._last_counters.pop(effect.client, ()),
            )
            for effect in batch
        )

    async def undo(self, states: States) -> None:
        """Remove clients whose installation failed. They must still be blocked.

        If the IKE daemon may yet install a client's SAs, the block stays: see `abandoned_imports`.
        """
        if not states:
            return
        self.kernel_only.forget(states)
        with self.abandoned.rolling_back(states):
            with self._backends.unfenced(states):
                undeleted = await self._delete_sas(states)
            reasons = await self._clear_away(states, undeleted)
        for client, reason in reasons.items():
            self._report(Report(event="undo-incomplete", client=client, detail=reason))

    def expect_route(self, effect: RouteClient) -> None:
        """Mark a client as served, so that removing another client does not delete its policies."""
        self._backends.serve(effect.client, effect.state)

    async def route(self, batch: Sequence[RouteClient]) -> tuple[Input, ...]:
        """Add or delete the routes that gossipsa manages. Failures are logged."""
        here = {effect.client: effect.state for effect in batch if effect.present}
        gone = {effect.client: effect.state for effect in batch if not effect.present}
        for effect in batch:
            if effect.present:
                self._backends.raise_generation(effect.client, effect.generation)
        await self._route_served(here, moved=False)
        self._report_routes(await self._backends.delete_routes(gone))
        return tuple(
            RouteInherited(client=effect.client, generation=generation)
            for effect in batch
            if (generation := self._backends.generation_of(effect.client)) > effect.generation
        )

    def is_outdated(self, client: ClientId, state: ClientState) -> bool:
        """Tell whether a client's routes no longer match its SAs."""
        return self._backends.is_outdated(client, state)

    async def route_anew(self, batch: Sequence[RouteAnew]) -> tuple[Input, ...]:
        """Refresh routes: the IKE daemon may bind new SAs to another interface than the imported ones."""
        outdated = {
            effect.client: effect.state for effect in batch if self.is_outdated(effect.client, effect.state)
        }
        await self._route_served(outdated, moved=True)
        return ()

    async def _route_served(self, states: States, *, moved: bool) -> None:
        """Route the IKE daemon's clients. A refusal is not reported if the route's SAs are gone.

        A state may list such SAs: a rekeyed CHILD_SA outlives its outbound SA by some seconds.
        """
        refused = await self._backends.route(states, moved=moved)
        ids = [sa_id for client in refused for sa_id in sa_ids(states[client])]
        with suppress(KernelError):
            present = (await self._backends.kernel_sas_of(ids) if ids else {}).keys()
            for client in tuple(refused):
                routes = client_routes(states[client])
                if any(route.carriers and present.isdisjoint(route.carriers) for route in routes):
                    del refused[client]
        self._report_routes(refused)

    def _report_routes(self, refused: Reasons) -> None:
        for client, reason in refused.items():
            self._report(Report(event="route-refused", client=client, detail=reason))

    async def _note_last_counters(self, states: States) -> None:
        """Save the final counters, from which the next owner updates its replay windows."""
        try:
            sas = await self._backends.kernel_sas_of(
                [sa_id for state in states.values() for sa_id in sa_ids(state)]
            )
        except KernelError:
            return
        now_s = self._backends.runtime.now_s()
        for client, state in states.items():
            counters = self._last_counters[client] = counters_in(sas, state)
            self._deleted_windows.note(client, counters, now_s=now_s)

    async def _delete_sas(self, states: States) -> Reasons:
        ids = {client: sa_ids(state) for client, state in states.items()}
        backends = self._backends
        reasons = await backends.for_clients(backends.with_retries(backends.kernel.delete_sas), ids)
        self.kernel_only.note_deleted(sa_id for each in without(ids, reasons).values() for sa_id in each)
        return await self.kernel_only.delete_superseded(states) | reasons

    async def _clear_away(
        self, states: States, undeleted: Reasons, *, own: Sequence[ClientId] = ()
    ) -> Reasons:
        """Delete everything that is left of clients after their SAs have been deleted.

        Args:
            undeleted: clients with an SA that could not be deleted. They stay blocked.
            own: clients whose home is this gateway. Their guards do not expire.
        """
        backends = self._backends
        if self._before_removal is not None:
            await self._before_removal(states)
        unguarded = await backends.guard_departing(only(states, own), lasting=True)
        unguarded |= await backends.guard_departing(without(states, own), lasting=False)
        reasons, strangers = await backends.forget(states)
        self.abandoned.note_removal(states)
        reasons |= await backends.delete_routes(states)
        # Before unblocking: a policy without its SA makes the kernel ask for a new one.
        reasons |= await backends.delete_policies(only(states, strangers))
        for client, reason in (unguarded | await backends.guard_departed(states)).items():
            self._report(Report(event="guard-refused", client=client, detail=reason))
        reasons |= await backends.unblock([client for client in states if client not in undeleted])
        return reasons | undeleted

    def _take_first_reasons(self, clients: Iterable[ClientId]) -> Reasons:
        """Return and forget the failures of these clients in the first part."""
        return {
            client: self._first_reasons.pop(client) for client in clients if client in self._first_reasons
        }

    def _fences(self, effect: InstallClient) -> tuple[list[SetPacketLimit], list[SetNumbers]]:
        """Return the packet limits and sequence numbers for every SA of a client.

        Raises:
            ValueError: a CHILD_SA has no usable range of numbers, so it would repeat another gateway's.
        """
        by_spi = {entry.outbound_spi: entry for entry in effect.numbers}
        limits: list[SetPacketLimit] = []
        numbers: list[SetNumbers] = []
        for outbound, inbound in sa_pairs(effect.state):
            entry = by_spi.get(outbound.spi)
            if entry is None or entry.sent > entry.packet_limit:
                raise ValueError(f"no sequence numbers are available for SPI {outbound.spi:08x}")
            limits.append(lane_limit(outbound, sent=entry.sent, last=entry.packet_limit))
            numbers.append(SetNumbers(id=outbound, sent=entry.sent))
            numbers.append(self._deleted_windows.window_for(effect.client, inbound, entry))
        return limits, numbers


def _can_wait_for_import(effect: InstallClient) -> bool:
    """False for a client that shares its policies with another, or has a key that must be replaced first."""
    return not effect.is_beside and all(entry.sent < entry.packet_limit for entry in effect.numbers)


def _activated(
    batch: Sequence[ActivateClient], reasons: Reasons, *, is_kernel_only: bool
) -> tuple[Input, ...]:
    return tuple(
        ClientFailed(client=effect.client, epoch=effect.epoch, reason=reasons[effect.client])
        if effect.client in reasons
        else ClientActivated(client=effect.client, epoch=effect.epoch, is_kernel_only=is_kernel_only)
        for effect in batch
    )
