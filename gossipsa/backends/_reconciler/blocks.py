"""The policies that drop a client's traffic while its SAs are missing, changing or not yet allowed to send.

A block is identified by its `Pair`. Two connections of one peer have the same pairs, and share their blocks.
"""

from __future__ import annotations

from collections.abc import Mapping

from gossipsa.backends._reconciler.calls import Batch, Calls
from gossipsa.backends._reconciler.entry import Entry
from gossipsa.backends._reconciler.runtime import TaskRuntime
from gossipsa.backends.install.client_parts import Pair, block_of, blocks_of, traffic_pairs
from gossipsa.backends.install.served_clients import ServedClients
from gossipsa.backends.install.shared_use import SharedUse
from gossipsa.backends.kernel.backend import Kernel
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState


class Blocks:
    """Adds and removes blocks.

    Attributes:
        inherited: the blocks that an earlier instance left in the kernel.
        may_lift_inherited: False until the IKE daemon has worked off that instance's imports. An older
            release imports real keys at sequence number zero, and relies on its blocks.
    """

    def __init__(
        self, kernel: Kernel, runtime: TaskRuntime, served: ServedClients, entries: Mapping[ClientId, Entry]
    ) -> None:
        self._kernel = kernel
        self._calls = Calls(kernel, runtime)
        self._served = served
        self._entries = entries
        self._held: SharedUse[Pair] = SharedUse()
        self._changing = runtime.new_lock()
        """Keeps one client's unblock from reaching the kernel after another's block of the same traffic."""
        self.inherited: set[Pair] = set()
        self.may_lift_inherited = False

    def has(self, entry: Entry) -> bool:
        return bool(self._held.of(entry.client))

    def holders(self, pair: Pair) -> list[Entry]:
        return [self._entries[client] for client in self._held.users_of(_as_listed(pair))]

    def inherited_by(self, state: ClientState) -> list[Pair]:
        if not self.inherited:
            return []
        pairs = traffic_pairs(state)
        return [each for pair in pairs for each in (pair, (pair[0], None)) if each in self.inherited]

    def claim_inherited(self, entry: Entry) -> None:
        """Make a client responsible for an earlier instance's blocks of its traffic."""
        self._held.take(entry.client, self.inherited_by(entry.state))

    def join_others(self, entry: Entry) -> None:
        """Share other clients' blocks of a served client's traffic, so that `remove` can lift them."""
        pairs = map(_as_listed, traffic_pairs(entry.state))
        self._held.take(entry.client, [pair for pair in pairs if pair in self._held])

    def awaits_earlier_imports(self, entry: Entry) -> bool:
        return not self.may_lift_inherited and bool(self.inherited_by(entry.state))

    async def add(self, batch: Batch, known: Mapping[ClientId, tuple[Pair, ...]] | None = None) -> None:
        """Block outbound traffic. A client that is not served leaves the traffic of served ones alone.

        Args:
            known: the clients' traffic, if the caller has computed it already.
        """
        traffic, unblockable = blocks_of(batch.states()) if known is None else (known, {})
        async with self._changing:
            for entry in batch:
                client = entry.client
                batch.fail(entry, unblockable.get(client))
                pairs = traffic.get(client, ())
                if client not in self._served:
                    pairs = tuple([p for p in pairs if self._served.user_of(p, besides=client) is None])
                # Recorded first, so that a partial block is removed too.
                self._held.take(client, map(_as_listed, pairs))
                self.claim_inherited(entry)
            await self._calls.kernel(
                batch, self._kernel.block_outbound, lambda entry: map(block_of, self._held.of(entry.client))
            )

    async def set_inbound(self, batch: Batch, *, blocked: bool) -> None:
        """Extend the clients' blocks to inbound traffic, or end that. `remove` ends it too."""
        call = self._kernel.block_inbound if blocked else self._kernel.unblock_inbound
        async with self._changing:
            await self._calls.kernel(batch, call, lambda entry: map(block_of, self._held.of(entry.client)))

    async def remove(self, batch: Batch) -> None:
        """Give up the clients' blocks. A served client also lifts shared ones on which no other depends."""
        async with self._changing:
            lifted = {entry: self._release(entry) for entry in batch}
            await self._calls.kernel(
                batch, self._kernel.unblock_outbound, lambda entry: map(block_of, lifted[entry]), retry=True
            )
            for entry, pairs in lifted.items():
                if entry in batch.errors:
                    self._held.take(entry.client, pairs)
                else:
                    self.inherited.difference_update(pairs)

    async def remove_unclaimed(self) -> None:
        """Remove the inherited blocks for which no client is responsible."""
        async with self._changing:
            pairs = sorted((pair for pair in self.inherited if pair not in self._held), key=str)
            blocks = [*map(block_of, pairs)]
            answers = await self._calls.kernel_items(self._kernel.unblock_outbound, blocks, retry=True)
            self.inherited -= {pair for pair, error in zip(pairs, answers, strict=True) if error is None}

    def _release(self, entry: Entry) -> list[Pair]:
        pairs = self._held.of(entry.client)
        if len(self._held.release(entry.client)) < len(pairs) and entry.client in self._served:
            for pair in pairs:
                if not any(other.depends_on_block for other in self.holders(pair)):
                    self._held.drop(pair)
        return [pair for pair in pairs if pair not in self._held]


def _as_listed(pair: Pair) -> Pair:
    """Return a block as the kernel lists it: a source that covers all addresses is no source."""
    remote, local = pair
    return pair if local is not None and local.length else (remote, None)
