"""Decides when flows are written to the kernel, and when they are deleted from it.

It follows the effects of takeovers, and never influences them. A client's flows are written while the client
is installed. Flows that use a NAT address are written earlier, before the address is taken, because the host
would answer their packets with a reset.
"""

from __future__ import annotations

from collections.abc import Iterable

import msgspec

from gossipsa.core.flows.scope import is_translated
from gossipsa.core.flows.table import FlowTable
from gossipsa.core.model.effects import (
    ActivateClient,
    DeleteFlows,
    InstallClient,
    LeaveAddress,
    RemoveClient,
    TakeAddress,
    WriteFlows,
)
from gossipsa.core.model.flows import Flow, addresses_of
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId, IpAddress

_LINGER_NS = 3_000_000_000
"""How long the entries of a departed client stay, for packets that are still on their way to this gateway."""


class _Departed(msgspec.Struct, frozen=True):
    flows: tuple[Flow, ...]
    until_ns: int


class FlowInstalls:
    """Emits `WriteFlows` and `DeleteFlows`."""

    def __init__(
        self, table: FlowTable, *, replicator: Replicator, store: RecordStore, outbox: Outbox
    ) -> None:
        self._table = table
        self._replicator = replicator
        self._store = store
        self._outbox = outbox
        self._written: dict[ClientId, dict[bytes, Flow]] = {}
        """What has been written for the clients that are on their way here."""
        self._departed: dict[ClientId, _Departed] = {}

    def follow_effects(self, *, now_ns: int) -> None:
        """Add the effects on flows that go with the other effects of this run."""
        if not (self._table or self._written):
            return
        for effect in tuple(self._outbox.effects):
            match effect:
                case TakeAddress(address=address):
                    for client in self._copies_at(address, self._table.clients()):
                        self._write(client, filter(is_translated, self._flows_of(client)))
                case LeaveAddress(address=address):
                    for client in self._copies_at(address, self._written):
                        self._depart(client, now_ns)
                case InstallClient(client=client):
                    self._write(client, self._flows_of(client))
                case ActivateClient(client=client) if client in self._written or client in self._departed:
                    # The former owner may have sent more since the installation.
                    self._write(client, self._flows_of(client))
                    self._written.pop(client, None)
                case RemoveClient(client=client):
                    self._depart(client, now_ns)

    def forget(self, client: ClientId, *, now_ns: int) -> None:
        """Clean up after a client of which no record is left."""
        if client in self._written:
            self._depart(client, now_ns)

    def delete_departed(self, *, now_ns: int) -> None:
        """Delete the entries of departed clients, except those that a client of this gateway shares."""
        client_at = self._replicator.index.with_inner_address
        for client in [each for each, departed in self._departed.items() if now_ns >= departed.until_ns]:
            flows = tuple(
                flow
                for flow in self._departed.pop(client).flows
                if client_at(addresses_of(flow.original)[0]) is None
                and client_at(addresses_of(flow.reply)[0]) is None
            )
            if flows:
                self._outbox.do(DeleteFlows(flows=flows))

    def _flows_of(self, client: ClientId) -> Iterable[Flow]:
        known = self._table.get(client)
        return known.flows.values() if known is not None else ()

    def _copies_at(self, address: IpAddress, clients: Iterable[ClientId]) -> list[ClientId]:
        return [each for each in clients if (kept := self._store.peek(each)) and kept.address == address]

    def _write(self, client: ClientId, flows: Iterable[Flow]) -> None:
        written = self._written.setdefault(client, {})
        if (departed := self._departed.pop(client, None)) is not None:
            # The client is back early. Of the entries that it left here, the current ones are replaced.
            current = {flow.original for flow in self._flows_of(client)}
            if ended := tuple(flow for flow in departed.flows if flow.original not in current):
                self._outbox.do(DeleteFlows(flows=ended))
        new = {flow.original: flow for flow in flows if written.get(flow.original) != flow}
        if new:
            written.update(new)
            kept = self._store.peek(client)
            address = kept.address if kept is not None and any(map(is_translated, new.values())) else None
            self._outbox.do(WriteFlows(client=client, flows=tuple(new.values()), address=address))
        elif self._table.get(client) is None:
            del self._written[client]

    def _depart(self, client: ClientId, now_ns: int) -> None:
        flows = self._written.pop(client, {}) | {flow.original: flow for flow in self._flows_of(client)}
        if flows:
            self._departed[client] = _Departed(tuple(flows.values()), now_ns + _LINGER_NS)
