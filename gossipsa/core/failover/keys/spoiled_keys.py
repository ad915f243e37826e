"""Replaces a key whose outbound counter another program has set back.

Each further packet would repeat a sequence number, and with AES-GCM perhaps an IV, which lets an observer
forge packets. So the client is blocked until its rekey, whether or not it sends. The record lists the key,
so that a move or a restart does not forget it.
"""

from collections.abc import Iterator

from gossipsa.core.failover.state.client_context import ClientContext
from gossipsa.core.failover.state.part import FailoverComponent, FailoverDependencies
from gossipsa.core.failover.state.states import State
from gossipsa.core.model.effects import BlockClient
from gossipsa.core.model.inputs import EspObserved
from gossipsa.identifiers import ClientId


class SpoiledKeys(FailoverComponent):
    """Maintains `ClientRecord.spoiled`."""

    def __init__(self, shared: FailoverDependencies) -> None:
        super().__init__(shared)
        self._suspects: set[tuple[ClientId, int]] = set()
        self._blocked: dict[ClientId, None] = {}

    def observed(self, event: EspObserved) -> Iterator[ClientContext]:
        """Act on two readings in a row, and yield each client that this blocks. It needs a rekey.

        An import's decoy counts from zero too. But the second of two readings that follow the import cannot
        have begun before it.
        """
        before, self._suspects = self._suspects, set()
        for client, spi in sorted(event.set_back):
            context = self._contexts.ours(client)
            if context is None or context.state is not State.OURS or self._contexts.is_lacking(client):
                continue
            self._suspects.add((client, spi))
            if (client, spi) in before and spi not in context.record.spoiled:
                self._replicator.spoil(client, spi)
                if self.block(context):
                    yield context

    def blocked(self) -> Iterator[ClientContext]:
        """Yield the clients that are still blocked."""
        for client in tuple(self._blocked):
            if (context := self._contexts.ours(client)) is not None and is_blocked(context):
                yield context
            else:
                del self._blocked[client]

    def block(self, context: ClientContext) -> bool:
        """Block a client whose record has a spoiled key. Return False if there is nothing new to block."""
        if spis := _spoiled(context):
            self._blocked[context.client] = None
        if spis <= context.installed.unusable:
            return False
        context.installed.unusable |= spis
        self._outbox.do(BlockClient(client=context.client, state=context.record.state))
        return True


def is_blocked(context: ClientContext) -> bool:
    return not context.installed.unusable.isdisjoint(_spoiled(context))


def _spoiled(context: ClientContext) -> set[int]:
    """The record still lists a key whose CHILD_SA has been deleted."""
    return {key.outbound_spi for key in context.record.keys}.intersection(context.record.spoiled)
