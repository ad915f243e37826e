"""The flows that this gateway knows: those of its own clients, and copies of other gateways' clients."""

from ipaddress import ip_address
from itertools import islice

import msgspec

from gossipsa.core.conntrack.scope import FlowScope, is_translated
from gossipsa.core.model.flows import ICMP, ICMPV6, TCP, UDP, Flow, addresses_of
from gossipsa.identifiers import ClientId, Endpoint, Epoch
from gossipsa.status import TrackedConnection, TrackedConnections

FLOWS_MAX = 500_000
"""The limit for all clients together: about 120 MB."""
_SHOWN_MAX = 20
_PROTOCOL_NAMES = {TCP: "tcp", UDP: "udp", ICMP: "icmp", ICMPV6: "icmpv6"}


class ClientFlows(msgspec.Struct, gc=False):
    """The flows of one client. They stay when the gateway changes from owner to replica or back."""

    flows: dict[bytes, Flow] = {}
    """By original tuple. Only `FlowTable` changes it."""
    left_out: set[bytes] = set()
    """On the owner: the original tuples of flows that are not replicated, up to the limit for a client."""
    uses_nat: bool = False
    """True once one of the flows has been translated."""
    epoch: Epoch | None = None
    """On a replica: the epoch of the owner's last complete copy."""
    scope: FlowScope | None = None
    scope_of: object = None
    """The form of the record from which `scope` was computed."""


class FlowTable:
    """Stores flows within the limits for one client and for all.

    Attributes:
        per_client_max: 0 while flows are not replicated.
    """

    def __init__(self) -> None:
        self.per_client_max = 0
        self._clients: dict[ClientId, ClientFlows] = {}
        self._count = 0

    def __len__(self) -> int:
        return self._count

    def get(self, client: ClientId) -> ClientFlows | None:
        return self._clients.get(client)

    def open(self, client: ClientId) -> ClientFlows:
        """Return a client's flows, which are empty at first."""
        known = self._clients.get(client)
        if known is None:
            known = self._clients[client] = ClientFlows()
        return known

    def clients(self) -> list[ClientId]:
        return list(self._clients)

    def put(self, known: ClientFlows, flow: Flow) -> bool:
        """Add or replace a flow. Return False if there is no room."""
        if flow.original not in known.flows:
            if len(known.flows) >= self.per_client_max or self._count >= FLOWS_MAX:
                return False
            self._count += 1
        known.flows[flow.original] = flow
        known.uses_nat = known.uses_nat or is_translated(flow)
        return True

    def remove(self, known: ClientFlows, original: bytes) -> bool:
        """Remove a flow. Return False if it was absent."""
        was_present = known.flows.pop(original, None) is not None
        self._count -= was_present
        return was_present

    def clear(self, known: ClientFlows) -> None:
        self._count -= len(known.flows)
        known.flows.clear()
        known.left_out.clear()

    def forget(self, client: ClientId) -> None:
        self.clear(self._clients.pop(client))

    def describe(self, client: ClientId) -> TrackedConnections | None:
        """Return a client's flows for `explain`; None if flows are not replicated."""
        if not self.per_client_max:
            return None
        known = self._clients.get(client) or ClientFlows()
        return TrackedConnections(
            count=len(known.flows),
            unreplicated=len(known.left_out),
            oldest=tuple(map(_describe, islice(known.flows.values(), _SHOWN_MAX))),
        )


def _describe(flow: Flow) -> TrackedConnection:
    source, destination = _ends(flow.original)
    responder, seen_as = _ends(flow.reply)
    return TrackedConnection(
        protocol=_PROTOCOL_NAMES[flow.original[0]],
        source=source,
        destination=destination,
        nat_source="" if seen_as == source else seen_as,
        nat_destination="" if responder == destination else responder,
    )


def _ends(packed: bytes) -> tuple[str, str]:
    source, destination = map(ip_address, addresses_of(packed))
    if packed[0] in (ICMP, ICMPV6):
        return str(source), str(destination)
    return (
        str(Endpoint(source, int.from_bytes(packed[-4:-2]))),
        str(Endpoint(destination, int.from_bytes(packed[-2:]))),
    )
