"""Decides when flows are written to the kernel, and when they are deleted from it.

It follows the effects of takeovers, and never influences them. A client's flows are written while the client
is installed. If they use a NAT address, they are written earlier, before the address is taken, because the
host would answer their packets with a reset.
"""

import msgspec

from gossipsa.core.conntrack.scope import clients_of
from gossipsa.core.conntrack.table import ClientFlows, FlowTable
from gossipsa.core.model.effects import (
    ActivateClient,
    DeleteFlows,
    ForwardArmed,
    InstallClient,
    LeaveAddress,
    RemoveClient,
    TakeAddress,
    WriteFlows,
)
from gossipsa.core.model.flows import Flow
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.model.settings import AddressSettings
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import ClientId, IpAddress

_LINGER_NS = 3_000_000_000
"""How long the entries of a departed client stay, for packets that are still on their way to this gateway."""
_AWAITED_NS = 120_000_000_000
"""How long entries stay for a client that does not arrive. The driver's guard lasts more than twice that."""


class _InKernel(msgspec.Struct, frozen=True):
    """Entries that the kernel has for a client which this gateway does not serve."""

    flows: dict[bytes, Flow]
    until_ns: int


class FlowInstalls:
    """Emits `WriteFlows` and `DeleteFlows`."""

    def __init__(
        self,
        table: FlowTable,
        *,
        replicator: Replicator,
        store: RecordStore,
        outbox: Outbox,
        addresses: AddressSettings,
    ) -> None:
        self._members = addresses.members
        self._table = table
        self._replicator = replicator
        self._store = store
        self._outbox = outbox
        self._written: dict[ClientId, _InKernel] = {}
        """For the clients that are on their way here."""
        self._departed: dict[ClientId, _InKernel] = {}

    def follow_effects(self, *, now_ns: int) -> None:
        """Add the effects on flows that go with the other effects of this run."""
        if not (self._table or self._written):
            return
        for effect in tuple(self._outbox.effects):
            match effect:
                case TakeAddress(address=address):
                    for client in self._table.clients():
                        if self._nat_address_of(client) == address:
                            self._write(client, now_ns)
                case LeaveAddress(address=address):
                    for client in [each for each in self._written if self._nat_address_of(each) == address]:
                        self._depart(client, now_ns)
                case InstallClient(client=client):
                    self._write(client, now_ns)
                case ForwardArmed(clients=clients):
                    for client in clients:
                        self._write(client, now_ns)
                case ActivateClient(client=client) if client in self._written:
                    # The former owner may have sent more since the installation.
                    self._write(client, now_ns)
                    del self._written[client]
                case RemoveClient(client=client):
                    self._depart(client, now_ns)

    def delete_unused(self, *, now_ns: int) -> None:
        """Delete the entries of clients that left or never arrived, unless an own client shares them."""
        for entries in (self._written, self._departed):
            for client in [each for each, found in entries.items() if now_ns >= found.until_ns]:
                flows = tuple(
                    flow
                    for flow in entries.pop(client).flows.values()
                    if not clients_of(flow, self._replicator.index)
                )
                if flows:
                    self._outbox.do(DeleteFlows(flows=flows))

    def _nat_address_of(self, client: ClientId) -> IpAddress | None:
        """Return the address group of another gateway's client, if the client has used NAT."""
        known, copy = self._table.get(client), self._store.peek(client)
        return (
            self._members(copy.address)[0]
            if known is not None and copy is not None and known.uses_nat
            else None
        )

    def _write(self, client: ClientId, now_ns: int) -> None:
        known = self._table.get(client)
        if known is None or known.scope is None:
            return
        if (departed := self._departed.pop(client, None)) is not None:
            # The client is back early. Of the entries that it left here, the current ones are replaced.
            ended = tuple(flow for original, flow in departed.flows.items() if original not in known.flows)
            if ended:
                self._outbox.do(DeleteFlows(flows=ended))
        before = self._written.get(client)
        if before is None:
            new = tuple(known.flows.values())
            self._written[client] = _InKernel(known.flows.copy(), now_ns + _AWAITED_NS)
        else:
            new = tuple(flow for key, flow in known.flows.items() if before.flows.get(key) != flow)
            before.flows.update(known.flows)
        if new:
            networks, address = known.scope.networks(), self._nat_address_of(client)
            self._outbox.do(WriteFlows(client=client, flows=new, networks=networks, address=address))

    def _depart(self, client: ClientId, now_ns: int) -> None:
        written = self._written.pop(client, None)
        flows = (written.flows if written else {}) | (self._table.get(client) or ClientFlows()).flows
        if flows:
            self._departed[client] = _InKernel(flows, now_ns + _LINGER_NS)
