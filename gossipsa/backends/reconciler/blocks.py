"""The policies that drop a client's traffic while its SAs are missing, changing or not yet allowed to send.

A block is identified by its `Traffic`. Two connections of one peer have the same, and share their blocks.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol, runtime_checkable

from gossipsa.backends.kernel.backend import Kernel
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.scope import Scope
from gossipsa.backends.reconciler.calls import Batch, Calls
from gossipsa.backends.reconciler.entry import Entry
from gossipsa.backends.reconciler.runtime import Runtime
from gossipsa.backends.reconciler.scopes import Scopes
from gossipsa.backends.reconciler.served import ServedTraffic
from gossipsa.backends.reconciler.shared_use import SharedUse
from gossipsa.backends.reconciler.traffic import Traffic, why_unblockable
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


@runtime_checkable
class _ListsInboundBlocks(Protocol):
    async def inbound_blocks(self) -> Iterable[tuple[Prefix, Prefix | None, Scope]]:
        """Return the blocks of inbound traffic, each as its outbound counterpart. Raises KernelError."""


class Blocks:
    """Adds and removes blocks.

    Attributes:
        inherited: the blocks that an earlier instance left in the kernel.
        may_lift_inherited: False until the IKE daemon has worked off that instance's imports. An older
            release imports real keys at sequence number zero, and relies on its blocks.
    """

    def __init__(
        self,
        kernel: Kernel,
        runtime: Runtime,
        scopes: Scopes,
        served: ServedTraffic,
        entries: Mapping[ClientId, Entry],
    ) -> None:
        self._kernel = kernel
        self._calls = Calls(kernel, runtime)
        self._scopes = scopes
        self._served = served
        self._entries = entries
        self._held: SharedUse[Traffic] = SharedUse()
        self._changing = runtime.new_lock()
        """Keeps one client's unblock from reaching the kernel after another's block of the same traffic."""
        self.inherited: set[Traffic] = set()
        self._unheld: set[Traffic] = set()
        self.may_lift_inherited = False

    def has(self, entry: Entry) -> bool:
        return bool(self._held.of(entry.client))

    def holds_any(self, traffic: Iterable[Traffic]) -> bool:
        return bool(self._held) and any(each.as_listed() in self._held for each in traffic)

    def entries_for(self, traffic: Traffic) -> list[Entry]:
        return [self._entries[client] for client in self._held.users_of(traffic.as_listed())]

    def networks(self) -> set[Traffic]:
        """Return the traffic that clients have blocked, without its scopes."""
        return {Traffic(each.remote, each.local) for each in self._held}

    def inherited_by(self, state: ClientState) -> list[Traffic]:
        if not self.inherited:
            return []
        # Older versions blocked in every scope, and the oldest from any source.
        forms = (
            form
            for each in self._scopes.traffic(state)
            for form in (each.as_listed(), Traffic(each.remote, each.local), Traffic(each.remote, None))
        )
        return [each for each in dict.fromkeys(forms) if each in self.inherited]

    def claim_inherited(self, entry: Entry) -> None:
        """Make a client responsible for an earlier instance's blocks of its traffic."""
        self._held.take(entry.client, self.inherited_by(entry.state))

    def join_others(self, entry: Entry) -> None:
        """Share other clients' blocks of a served client's traffic, so that `remove` can lift them."""
        traffic = map(Traffic.as_listed, self._scopes.traffic(entry.state))
        self._held.take(entry.client, [each for each in traffic if each in self._held])

    def awaits_earlier_imports(self, entry: Entry) -> bool:
        return not self.may_lift_inherited and bool(self.inherited_by(entry.state))

    async def add(
        self,
        batch: Batch,
        known: Mapping[ClientId, tuple[Traffic, ...]] | None = None,
        *,
        may_interrupt: Callable[[Entry], bool] = lambda _: False,
    ) -> None:
        """Block outbound traffic. A client that is not served leaves the traffic of served ones alone.

        Args:
            known: the clients' traffic, if the caller has computed it already.
            may_interrupt: True for a client that is to share its traffic with served ones.
        """
        if known is None:
            try:
                await self._scopes.learn(entry.state for entry in batch)
            except KernelError as error:
                batch.fail_all(error)
            known = {entry.client: self._scopes.traffic(entry.state) for entry in batch}
        async with self._changing:
            for entry in batch:
                client = entry.client
                batch.fail(entry, reason := why_unblockable(known[client]))
                # No packet can have a unique value that the IKE daemon has yet to pick.
                traffic = [] if reason else [each for each in known[client] if not each.scope.is_unique]
                if client not in self._served:
                    free = [each for each in traffic if self._served.user_of(each, besides=client) is None]
                    if len(free) < len(traffic) and not may_interrupt(entry):
                        traffic = free
                # Recorded first, so that a partial block is removed too.
                self._held.take(client, map(Traffic.as_listed, traffic))
                self.claim_inherited(entry)
            await self._calls.kernel(
                batch,
                self._kernel.block_outbound,
                lambda entry: map(Traffic.block, self._held.of(entry.client)),
            )

    async def set_inbound(self, batch: Batch, *, blocked: bool) -> None:
        """Extend the clients' blocks to inbound traffic, or end that. `remove` ends it too."""
        call = self._kernel.block_inbound if blocked else self._kernel.unblock_inbound
        async with self._changing:
            await self._calls.kernel(
                batch, call, lambda entry: map(Traffic.block, self._held.of(entry.client))
            )

    async def remove(self, batch: Batch) -> None:
        """Give up the clients' blocks. A served client also lifts shared ones on which no other depends."""
        async with self._changing:
            lifted = {entry: self._release(entry) for entry in batch}
            await self._calls.kernel(
                batch,
                self._kernel.unblock_outbound,
                lambda entry: map(Traffic.block, lifted[entry]),
                retry=True,
            )
            for entry, traffic in lifted.items():
                if entry in batch.errors:
                    self._held.take(entry.client, traffic)
                else:
                    self.inherited.difference_update(traffic)

    async def yield_to_served(self, batch: Batch) -> None:
        """Lift the blocks with which installed clients hold back served ones. They may never answer."""

        def shared(entry: Entry) -> list[Traffic]:
            return [
                each
                for each in self._held.of(entry.client)
                if self._served.user_of(each, besides=entry.client) is not None
                and each not in self.inherited
                and not any(other.depends_on_block for other in set(self.entries_for(each)).difference(batch))
            ]

        if sharing := batch.where(shared):
            async with self._changing:
                lifted = {entry: shared(entry) for entry in sharing}
                await self._calls.kernel(
                    sharing,
                    self._kernel.unblock_outbound,
                    lambda e: map(Traffic.block, lifted[e]),
                    retry=True,
                )
                for entry in sharing:
                    for each in lifted[entry]:
                        self._held.drop(each)

    async def remove_unclaimed(self) -> None:
        """Remove the inherited blocks for which no client is responsible."""
        async with self._changing:
            traffic = sorted((each for each in self.inherited if each not in self._held), key=str)
            blocks = [*map(Traffic.block, traffic)]
            answers = await self._calls.kernel_items(self._kernel.unblock_outbound, blocks, retry=True)
            self.inherited -= {each for each, error in zip(traffic, answers, strict=True) if error is None}

    async def remove_surplus(self) -> list[ClientId]:
        """Lift the blocks that nothing holds from served clients, and return those. Raises KernelError."""
        listed = {Traffic(*pair) for pair in await self._calls.in_time(self._kernel.blocked_traffic())}
        listed |= await self._scopes.inherited_blocks()
        if isinstance(self._kernel, _ListsInboundBlocks):
            listed |= {Traffic(*each) for each in await self._calls.in_time(self._kernel.inbound_blocks())}
        async with self._changing:
            unheld = {each for each in listed if each not in self._held and each not in self.inherited}
            # A listing can be older than the removal of a block.
            surplus, self._unheld = sorted(unheld & self._unheld, key=str), unheld
            users = {it: user for it in surplus if (user := self._served.user_of(it, besides=None))}
            await self._calls.kernel_items(
                self._kernel.unblock_outbound, [*map(Traffic.block, users)], retry=True
            )
        return [*dict.fromkeys(users.values())]

    def _release(self, entry: Entry) -> list[Traffic]:
        traffic = self._held.of(entry.client)
        if len(self._held.release(entry.client)) < len(traffic) and entry.client in self._served:
            for each in traffic:
                if not any(other.depends_on_block for other in self.entries_for(each)):
                    self._held.drop(each)
        return [each for each in traffic if each not in self._held]
