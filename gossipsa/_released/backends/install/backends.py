"""Batched calls to the kernel and the IKE daemon. Errors and timeouts become a result for each client."""

from __future__ import annotations

import errno
from collections.abc import Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import partial
from typing import TypeVar

import msgspec
import trio

from gossipsa.backends import ike_daemon
from gossipsa.backends.ike_daemon import IkeDaemon, ImportClient
from gossipsa.backends.install.client_parts import Pair, block_of, blocks_of, client_routes, traffic_pairs
from gossipsa.backends.install.client_runtime import Runtime, TrioRuntime
from gossipsa.backends.install.served_clients import ServedClients
from gossipsa.backends.install.shared_use import SharedUse
from gossipsa.backends.kernel.backend import (
    Answer,
    BlockedTraffic,
    ClientRoute,
    Destination,
    Kernel,
    KernelSa,
    OutboundBlock,
    SaId,
)
from gossipsa.errors import ClientNotHeldError, IkeDaemonError, IkeDaemonUnavailableError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

Item = TypeVar("Item")

IKE_TIMEOUT_S = 30.0
"""How long the IKE daemon may take for a batch. Its adapter gives up long before."""
_LISTING_TIMEOUT_S = 120.0
"""How long the IKE daemon may take for a call that lists all its clients."""
KERNEL_TIMEOUT_S = 30.0
"""How long the kernel may take for a batch. The first SA of a cipher may load modules for seconds."""

SAS_AT_ONCE = 4_096
"""About 4 ms of work."""

_TRANSIENT_ERRORS = frozenset({errno.EAGAIN, errno.ENOBUFS, errno.ENOMEM})
_RETRY_DELAYS_S = (0.005, 0.05)

Reasons = dict[ClientId, str]
"""The reason for each client that failed. Clients that succeeded have no entry."""


class Backends:
    """Makes the calls, and tracks the blocks and routes that several clients share.

    Args:
        announces_own: add routes for clients that connected here, too, not only for those that moved here.
        runtime: trio, unless the simulator passes its own.
    """

    def __init__(
        self, kernel: Kernel, ike: IkeDaemon, *, announces_own: bool = False, runtime: Runtime | None = None
    ) -> None:
        self.runtime: Runtime = runtime or TrioRuntime()
        self.kernel = kernel
        self.ike = ike
        self._announces_own = announces_own
        self._served = ServedClients()
        self.awaiting_answer: dict[ClientId, None] = {}
        """Clients that are installed, and have not answered yet."""
        self._moved: set[ClientId] = set()
        """The served clients that this instance took over."""
        self.imported: set[ClientId] = set()
        """The served clients that the running IKE daemon got by a deferred import."""
        self._unfenced: dict[ClientId, None] = {}
        self._blocks: SharedUse[Pair] = SharedUse()
        self._changing_blocks = self.runtime.new_lock()
        """Keeps one client's unblock from reaching the kernel after another's block of the same traffic."""
        self._pinned: SharedUse[Pair] = SharedUse()
        """Blocks that stay in the kernel even if all users unblock them. See `abandoned_imports`."""
        self._leftover: dict[Pair, None] = {}
        """Blocks that were pinned when their last user unblocked them."""
        self._inherited_blocks: dict[Pair, None] = {}
        """Blocks of an earlier instance that no client has unblocked since they were unpinned."""
        self.pins_inherited_blocks = False
        self._destinations: SharedUse[Destination] = SharedUse()
        self._routed: dict[ClientId, tuple[ClientRoute, ...]] = {}
        """The routes that gossipsa added, by client."""
        self._generations: dict[ClientId, int] = {}
        self._inherited: dict[Destination, int] | None = None

    def blocks_held(self) -> int:
        """Return the number of blocks that some client needs."""
        return len(self._blocks)

    async def kernel_sas(self) -> dict[SaId, KernelSa]:
        """Return all of the kernel's SAs by ID. Raises KernelError."""
        try:
            with self.runtime.fail_after(KERNEL_TIMEOUT_S):
                sas = await self.kernel.sas()
        except trio.TooSlowError:
            raise KernelError("the kernel did not answer in time", errno=errno.ETIMEDOUT) from None
        by_id: dict[SaId, KernelSa] = {}
        for start in range(0, len(sas), SAS_AT_ONCE):
            if start:
                await self.runtime.checkpoint()
            by_id.update({sa.id: sa for sa in sas[start : start + SAS_AT_ONCE]})
        return by_id

    async def kernel_sas_of(self, ids: Sequence[SaId]) -> dict[SaId, KernelSa]:
        """Return those of these SAs that exist. Raises KernelError."""
        try:
            with self.runtime.fail_after(KERNEL_TIMEOUT_S):
                return {sa.id: sa for sa in await self.kernel.sas_of(ids)}
        except trio.TooSlowError:
            raise KernelError("the kernel did not answer in time", errno=errno.ETIMEDOUT) from None

    async def blocked_traffic(self) -> BlockedTraffic:
        """Return the kernel's blocks, including those of earlier instances. Raises KernelError."""
        try:
            with self.runtime.fail_after(KERNEL_TIMEOUT_S):
                return await self.kernel.blocked_traffic()
        except trio.TooSlowError:
            raise KernelError("the kernel did not answer in time", errno=errno.ETIMEDOUT) from None

    async def for_clients(
        self,
        call: Callable[[Sequence[Item]], Awaitable[tuple[Answer, ...]]],
        items: Mapping[ClientId, Iterable[Item]],
    ) -> Reasons:
        """Make one kernel call for several clients. Return the first failure of each."""
        flat = [(client, item) for client, of_client in items.items() for item in of_client]
        reasons: Reasons = {}
        for (client, _), answer in zip(flat, await self.call(call, [item for _, item in flat]), strict=True):
            if answer is not None:
                reasons.setdefault(client, str(answer))
        return reasons

    def with_retries(
        self, call: Callable[[Sequence[Item]], Awaitable[tuple[Answer, ...]]]
    ) -> Callable[[Sequence[Item]], Awaitable[tuple[Answer, ...]]]:
        """Wrap an idempotent kernel call so that it repeats the items that failed for lack of resources.

        This is for steps that nothing repeats later. A block that stays would cut a client off for good.
        """

        async def call_with_retries(items: Sequence[Item]) -> tuple[Answer, ...]:
            answers = list(await self.call(call, items))
            for delay_s in _RETRY_DELAYS_S:
                failed = [at for at, each in enumerate(answers) if each and each.errno in _TRANSIENT_ERRORS]
                if not failed:
                    break
                await self.runtime.sleep(delay_s)
                repeated = await self.call(call, [items[at] for at in failed])
                for at, answer in zip(failed, repeated, strict=True):
                    answers[at] = answer
            return tuple(answers)

        return call_with_retries

    async def for_traffic(
        self,
        call: Callable[[Sequence[OutboundBlock]], Awaitable[tuple[Answer, ...]]],
        traffic: Mapping[ClientId, Iterable[Pair]],
    ) -> Reasons:
        """Like `for_clients`, for a call that takes blocks."""
        return await self.for_clients(
            call, {client: map(block_of, pairs) for client, pairs in traffic.items()}
        )

    async def ask_ike(
        self,
        call: Callable[[Sequence[Item]], Awaitable[tuple[ike_daemon.Answer, ...]]],
        items: Mapping[ClientId, Item],
    ) -> Reasons:
        """Make one call to the IKE daemon, with one item per client. Return the failures."""
        answers = await self._ask_ike(call, items)
        return {client: str(answer) for client, answer in answers.items() if answer is not None}

    async def check_clients(self, clients: Mapping[ClientId, ImportClient]) -> dict[ClientId, str]:
        """Return why the IKE daemon would refuse each client; an empty string if it would accept it.

        Clients are left out if the IKE daemon is unavailable.
        """
        answers = await self._ask_ike(self.ike.check_clients, clients)
        return {
            client: "" if answer is None else str(answer)
            for client, answer in answers.items()
            if not isinstance(answer, IkeDaemonUnavailableError)
        }

    async def forget(self, clients: Iterable[ClientId]) -> tuple[Reasons, tuple[ClientId, ...]]:
        """Have the IKE daemon drop clients. Return the failures, and the clients that it does not have."""
        answers = await self._ask_ike(self.ike.forget_clients, {client: client for client in clients})
        strangers = tuple(
            client for client, answer in answers.items() if isinstance(answer, ClientNotHeldError)
        )
        reasons = {client: str(answer) for client, answer in answers.items() if answer is not None}
        return without(reasons, strangers), strangers

    async def _ask_ike(
        self,
        call: Callable[[Sequence[Item]], Awaitable[tuple[ike_daemon.Answer, ...]]],
        items: Mapping[ClientId, Item],
    ) -> dict[ClientId, ike_daemon.Answer]:
        if not items:
            return {}
        answers: tuple[ike_daemon.Answer, ...]
        try:
            with self.runtime.fail_after(IKE_TIMEOUT_S):
                answers = await call(tuple(items.values()))
        except trio.TooSlowError:
            answers = (IkeDaemonUnavailableError("the IKE daemon did not answer in time"),) * len(items)
        except IkeDaemonError as error:
            answers = (error,) * len(items)
        except KernelError as error:
            answers = (IkeDaemonError(str(error)),) * len(items)
        return dict(zip(items, answers, strict=True))

    def serve(self, client: ClientId, state: ClientState) -> None:
        """Mark a client as served: its traffic is never blocked or unrouted for another client's sake."""
        self._served.take(client, state)

    def leave(self, client: ClientId) -> None:
        """Mark a client as no longer served."""
        self._served.leave(client)
        self._moved.discard(client)
        self.imported.discard(client)

    def ike_daemon_restarted(self) -> None:
        """Note that a new IKE daemon has started without clients."""
        # An import in progress may have reached the old IKE daemon. It adds its clients to the old set.
        self.imported = set()

    def note_moved(self, clients: Iterable[ClientId]) -> None:
        """Note that served clients came by a takeover, and so have not replaced another connection."""
        self._moved.update(clients)

    def is_displaced(self, client: ClientId, state: ClientState) -> bool:
        """Tell whether a client that connected to this gateway uses another client's addresses."""
        users = (self._served.user_of(pair, besides=client) for pair in traffic_pairs(state))
        return any(user is not None and user not in self._moved for user in users)

    def has_user(self, pair: Pair) -> bool:
        """Tell whether this traffic belongs to a client that is served, or is being installed or removed."""
        return pair in self._blocks or self._served.user_of(pair, besides=None) is not None

    def in_use(self, traffic: Mapping[ClientId, tuple[Pair, ...]]) -> Reasons:
        """Return the clients that cannot be installed because a served client uses their addresses."""
        reasons = {}
        for client, pairs in traffic.items():
            if client in self._served:
                continue
            for pair in pairs:
                if self._served.user_of(pair, besides=client) is not None:
                    reasons[client] = f"in-use: another connection on this gateway uses {pair[0]}"
                    break
        return reasons

    @contextmanager
    def unfenced(self, clients: Collection[ClientId]) -> Iterator[None]:
        """Keep these clients' blocks in place while their new SAs still count from zero."""
        self.mark_unfenced(clients)
        try:
            yield
        finally:
            self.mark_fenced(clients)

    def mark_unfenced(self, clients: Iterable[ClientId]) -> None:
        """Like `unfenced`, until `mark_fenced`."""
        self._unfenced.update(dict.fromkeys(clients))

    def mark_fenced(self, clients: Iterable[ClientId]) -> None:
        """End `unfenced` for clients whose numbers are set."""
        for client in clients:
            self._unfenced.pop(client, None)

    def is_blocking(self, client: ClientId) -> bool:
        """Tell whether this instance has blocked the client, and so will unblock it itself."""
        return bool(self._blocks.of(client))

    async def block(self, blocks: Mapping[ClientId, tuple[Pair, ...]]) -> Reasons:
        """Block the clients' outbound traffic, except where it overlaps that of a served client.

        A block is recorded even if the kernel refuses it, so that `unblock` removes a partial one.
        """
        async with self._changing_blocks:
            own = {client: self._without_others(client, of_client) for client, of_client in blocks.items()}
            for client, of_client in own.items():
                self._blocks.take(client, of_client)
            return await self.for_traffic(self.kernel.block_outbound, own)

    async def block_inbound(self, clients: Iterable[ClientId]) -> Reasons:
        """Extend the clients' blocks to inbound traffic, until `unblock_inbound` or `unblock`.

        The IKE daemon's inbound SAs start with an empty replay window. Until gossipsa sets it, they accept
        every packet that the client has ever sent under their keys.
        """
        async with self._changing_blocks:
            own = {client: self._blocks.of(client) for client in clients}
            return await self.for_traffic(self.kernel.block_inbound, own)

    async def unblock_inbound(self, clients: Collection[ClientId]) -> None:
        """Let inbound traffic pass, unless another import shares the block. `unblock` repeats a failure."""
        async with self._changing_blocks:
            others = self._unfenced.keys() - set(clients)
            free = [
                block_of(pair)
                for client in clients
                for pair in self._blocks.of(client)
                if others.isdisjoint(self._blocks.users_of(pair)) and not self._is_pinned(pair)
            ]
            await self.call(self.kernel.unblock_inbound, free)

    def expect_blocks(self, client: ClientId, blocks: Iterable[Pair]) -> None:
        """Record blocks that an earlier instance may have left, so that `unblock` removes them."""
        self._blocks.take(client, blocks)

    async def unblock(self, clients: Iterable[ClientId]) -> Reasons:
        """Remove the clients' blocks, except those that another client needs.

        A served client loses its shared blocks too, unless another user of the block is `unfenced`.
        """
        unneeded = {}
        async with self._changing_blocks:
            for client in clients:
                if client in self._unfenced:
                    continue
                held = self._blocks.of(client)
                released = self._blocks.release(client)
                if len(released) == len(held) or client not in self._served:
                    unneeded[client] = released
                    continue
                shared = [block for block in held if block in self._blocks]
                overruled = [
                    block
                    for block in shared
                    if self._unfenced.keys().isdisjoint(self._blocks.users_of(block))
                ]
                for block in overruled:
                    self._blocks.drop(block)
                unneeded[client] = (*released, *overruled)
            for client, pairs in unneeded.items():
                self._leftover.update(dict.fromkeys(filter(self._is_pinned, pairs)))
                unneeded[client] = tuple([pair for pair in pairs if not self._is_pinned(pair)])
                for pair in unneeded[client]:
                    self._inherited_blocks.pop(_as_listed(pair), None)
            return await self.for_traffic(self.with_retries(self.kernel.unblock_outbound), unneeded)

    def pin_blocks(self, client: ClientId) -> None:
        """Keep a client's current blocks in the kernel until `unpin_blocks`, even for served clients."""
        self._pinned.take(client, map(_as_listed, self._blocks.of(client)))

    def unpin_blocks(self, client: ClientId) -> None:
        """Let `remove_leftover_blocks` remove a client's pinned blocks."""
        self._pinned.release(client)

    async def pin_inherited_blocks(self) -> None:
        """Pin the blocks of an earlier instance. Call before any other procedure. Raises KernelError."""
        self._inherited_blocks = dict.fromkeys(await self.blocked_traffic())
        self.pins_inherited_blocks = bool(self._inherited_blocks)

    def unpin_inherited_blocks(self) -> None:
        """Let clients unblock the blocks of an earlier instance."""
        self.pins_inherited_blocks = False

    def give_up_inherited_blocks(self) -> None:
        """Let `remove_leftover_blocks` remove the inherited blocks that no client has unblocked."""
        self._leftover |= self._inherited_blocks

    def is_inherited_block(self, pair: Pair) -> bool:
        """Tell whether an earlier instance blocked this traffic."""
        return pair in self._inherited_blocks or (pair[0], None) in self._inherited_blocks

    @property
    def has_inherited_blocks(self) -> bool:
        """True while a block of an earlier instance remains."""
        return bool(self._inherited_blocks)

    @property
    def has_leftover_blocks(self) -> bool:
        """True while the kernel may have a block that no client will unblock."""
        return bool(self._leftover or self._inherited_blocks)

    async def remove_leftover_blocks(self) -> None:
        """Remove the leftover blocks that are no longer pinned. A block that a client uses is left to it."""
        async with self._changing_blocks:
            free = [pair for pair in self._leftover if not self._is_pinned(pair)]
            used = set(map(_as_listed, self._blocks)) if free else set()
            unused = [pair for pair in free if _as_listed(pair) not in used]
            answers = await self.call(self.kernel.unblock_outbound, list(map(block_of, unused)))
            refused = {pair for pair, answer in zip(unused, answers, strict=True) if answer is not None}
            for pair in free:
                if pair not in refused:
                    del self._leftover[pair]
                    self._inherited_blocks.pop(_as_listed(pair), None)

    async def discard_unknown_imports(self) -> bool:
        """Have the IKE daemon delete an earlier instance's imports. Return whether it has confirmed."""
        try:
            with self.runtime.fail_after(_LISTING_TIMEOUT_S):
                await self.ike.discard_unknown_imports()
        except (IkeDaemonError, trio.TooSlowError):
            return False
        return True

    def _is_pinned(self, pair: Pair) -> bool:
        return _as_listed(pair) in self._pinned or (
            self.pins_inherited_blocks and self.is_inherited_block(pair)
        )

    async def check_routes(self, states: Mapping[ClientId, ClientState]) -> Reasons:
        """Return the clients whose traffic would bypass their SAs."""
        routes = {client: client_routes(state) for client, state in states.items()}
        return await self.for_clients(self.kernel.check_routes, routes)

    def raise_generation(self, client: ClientId, generation: int) -> None:
        """Set the generation that a client's routes get from now on. It never falls."""
        self._generations[client] = max(generation, self._generations.get(client, 0))

    def generation_of(self, client: ClientId) -> int:
        """Return the generation of a client's routes; 0 if it has none."""
        return self._generations.get(client, 0)

    async def route(self, states: Mapping[ClientId, ClientState], *, moved: bool) -> Reasons:
        """Add routes to clients.

        The gateway's own configuration routes the clients that connected here. They get routes from gossipsa
        only with `announces_own`, or if an earlier instance added one.

        Args:
            moved: gossipsa moved these clients here.
        """
        inherited = await self._inherited_routes()
        wanted: dict[ClientId, tuple[ClientRoute, ...]] = {}
        outdated: dict[ClientId, tuple[Destination, ...]] = {}
        for client, state in states.items():
            self.serve(client, state)
            routes = client_routes(state)
            destinations = [route.destination for route in routes]
            released = self._destinations.release(client)
            self._destinations.take(client, destinations)
            is_ours = moved or self._announces_own or client in self._routed
            if found := [inherited[each] for each in destinations if each in inherited]:
                # The record may have been lost in the restart. A former owner's route must not win again.
                self.raise_generation(client, max(found))
            if is_ours or found:
                wanted[client] = self._routed[client] = routes
                outdated[client] = tuple(each for each in released if each not in self._destinations)
        reasons = await self.for_clients(self.with_retries(self._add_routes), wanted)
        returned = {client: self._destinations.of(client) for client in states}
        reasons = await self.for_clients(self.kernel.end_departures, returned) | reasons
        return await self.for_clients(self.with_retries(self.kernel.delete_routes), outdated) | reasons

    async def _add_routes(self, routes: Sequence[ClientRoute]) -> tuple[Answer, ...]:
        """Add routes, each with the highest generation among the clients that share its destination."""
        ranked = []
        for route in routes:
            users = self._destinations.users_of(route.destination)
            generation = max(map(self.generation_of, users), default=0)
            ranked.append(msgspec.structs.replace(route, generation=generation or None))
        return await self.kernel.add_routes(ranked)

    def is_outdated(self, client: ClientId, state: ClientState) -> bool:
        """Tell whether gossipsa's routes to a client no longer match its SAs."""
        return client in self._routed and self._routed[client] != client_routes(state)

    async def delete_routes(self, states: Mapping[ClientId, ClientState]) -> Reasons:
        """Delete routes to clients, unless another client has their addresses now."""
        inherited = await self._inherited_routes()
        unused = {}
        for client, state in states.items():
            self.leave(client)
            self._routed.pop(client, None)
            # After gossipsa restarts, the kernel has routes that this instance did not record.
            self._destinations.take(client, (route.destination for route in client_routes(state)))
            destinations = self._destinations.of(client)
            unused[client] = self._destinations.release(client)
            generation = self._generations.pop(client, 0)
            for destination in destinations:
                # The route keeps its metric, so the clients that remain take over its generation.
                for other in self._destinations.users_of(destination):
                    self.raise_generation(other, generation)
            for destination in unused[client]:
                inherited.pop(destination, None)
        return await self.for_clients(self.with_retries(self.kernel.delete_routes), unused)

    async def guard_departing(self, states: Mapping[ClientId, ClientState], *, lasting: bool) -> Reasons:
        """Keep traffic for clients off the default route, before their policies are deleted."""
        routes = {client: client_routes(state) for client, state in states.items()}
        return await self.for_clients(partial(self.kernel.guard_departing, lasting=lasting), routes)

    async def guard_departed(self, states: Mapping[ClientId, ClientState]) -> Reasons:
        """Keep packets that still arrive for removed clients from leaving unencrypted."""
        routes = {client: client_routes(state) for client, state in states.items()}
        return await self.for_clients(self.kernel.guard_departed, routes)

    async def delete_unused_routes(self) -> tuple[Answer, ...]:
        """Delete the routes that no client needs. Raises KernelError if they cannot be listed."""
        unused = [each for each in await self.kernel.routes() if each not in self._destinations]
        return await self.call(self.with_retries(self.kernel.delete_routes), unused)

    async def delete_policies(self, states: Mapping[ClientId, ClientState]) -> Reasons:
        """Delete the policies and routes that the IKE daemon does not know, except those of other clients.

        The kernel has the last word on which policies are in use. After a restart, this instance does not yet
        know all of the IKE daemon's clients.
        """
        blocks = {
            client: tuple([pair for pair in pairs if not self._has_arriving_user(pair, besides=client)])
            for client, pairs in blocks_of(states)[0].items()
        }
        own = {client: self._without_others(client, of_client) for client, of_client in blocks.items()}
        reasons = await self.for_traffic(self.with_retries(self.kernel.delete_unused_policies), own)
        return await self.for_traffic(self.kernel.delete_ike_routes, own) | reasons

    def _has_arriving_user(self, pair: Pair, *, besides: ClientId) -> bool:
        """Tell whether another client with this traffic is being installed, or awaits its activation."""
        users = (user for user in self._blocks.users_of(pair) if user != besides)
        return any(user in self._unfenced or user in self.awaiting_answer for user in users)

    def _without_others(self, client: ClientId, blocks: Iterable[Pair]) -> tuple[Pair, ...]:
        """Return the blocks that overlap no served client; all of them if this client is served."""
        if client in self._served:
            return tuple(blocks)
        return tuple([pair for pair in blocks if self._served.user_of(pair, besides=client) is None])

    async def _inherited_routes(self) -> dict[Destination, int]:
        """Return the routes that an earlier instance left, with their generations."""
        if self._inherited is None:
            try:
                self._inherited = dict(await self.kernel.route_generations())
            except KernelError:
                return {}
        return self._inherited

    async def call(
        self, call: Callable[[Sequence[Item]], Awaitable[tuple[Answer, ...]]], items: Sequence[Item]
    ) -> tuple[Answer, ...]:
        """Make one kernel call. If the whole call fails, that is the answer for every item."""
        if not items:
            return ()
        try:
            with self.runtime.fail_after(KERNEL_TIMEOUT_S):
                return await call(items)
        except trio.TooSlowError:
            return (KernelError("the kernel did not answer in time", errno=errno.ETIMEDOUT),) * len(items)
        except KernelError as error:
            return (error,) * len(items)


def _as_listed(pair: Pair) -> Pair:
    """Return a block as the kernel lists it: a source that covers all addresses is no source."""
    remote, local = pair
    return pair if local is not None and local.length else (remote, None)


def without(of_clients: Mapping[ClientId, Item], reasons: Iterable[ClientId]) -> dict[ClientId, Item]:
    """Return the entries of all other clients."""
    left_out = set(reasons)
    return {client: value for client, value in of_clients.items() if client not in left_out}


def only(of_clients: Mapping[ClientId, Item], reasons: Iterable[ClientId]) -> dict[ClientId, Item]:
    """Return the entries of these clients."""
    kept = set(reasons)
    return {client: value for client, value in of_clients.items() if client in kept}
