"""Tells the driver which clients arrived at this gateway, changed or left in each run."""

from gossipsa.core.failover.state.client_contexts import ClientContexts
from gossipsa.core.model.effects import OwnedClientChanged, OwnershipCause, RememberRecords
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import ClientId


class OwnershipChanges:
    """Emits at most one `OwnedClientChanged` for each client at the end of a run, and one `RememberRecords`.

    The changes come from `Replicator`, through which every ownership starts and ends, so none can be missed.
    """

    def __init__(self, replicator: Replicator, contexts: ClientContexts, outbox: Outbox) -> None:
        self._replicator = replicator
        self._contexts = contexts
        self._outbox = outbox
        self._deleted: set[ClientId] = set()
        """The clients whose IKE_SA was deleted in this run."""

    def deleted(self, client: ClientId) -> None:
        """Note that the IKE daemon has deleted a client, as opposed to the client moving away."""
        self._deleted.add(client)

    def finish(self, *, now_ns: int) -> None:
        if unsaved := self._replicator.take_unsaved():
            records = tuple(each.record for each in map(self._replicator.get, unsaved) if each is not None)
            gone = tuple(client for client in unsaved if client not in self._replicator)
            self._outbox.do(RememberRecords(records=records, gone=gone))
        for client, before in self._replicator.take_changed().items():
            context = self._contexts.ours(client)
            after = context.record if context is not None else None
            if context is None:
                cause = OwnershipCause.DISCONNECTED if client in self._deleted else OwnershipCause.MOVED
            elif before is not None:
                cause = OwnershipCause.UPDATED
            elif context.installed.adopted_ns is not None:
                cause = OwnershipCause.ADOPTED
            elif context.record.epoch.counter == 1:
                cause = OwnershipCause.CONNECTED
            else:
                cause = OwnershipCause.TAKEN_OVER
            if before is not None or after is not None:
                self._outbox.do(OwnedClientChanged(client=client, before=before, after=after, cause=cause))
        self._deleted.clear()
