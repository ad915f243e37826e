"""The former clients that no other IKE daemon is known to have. recovery/departures.py has the rules."""

from collections import Counter
from collections.abc import Iterator

import msgspec

from gossipsa.core.failover.state.move import Rival
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, GatewayInstance, IpAddress


class Departure(msgspec.Struct, gc=False):
    record: ClientRecord
    """Its replicas are the instances that may still have the client."""
    ends_ns: int
    successor: GatewayInstance | None = None
    unaware: tuple[GatewayInstance, ...] = ()
    """The instances that have answered that they have no record of the client."""
    resent_to: GatewayInstance | None = None
    """The holder of the client's service address, until it acknowledges the record."""

    @property
    def address(self) -> IpAddress:
        return self.record.state.ike_sa.local.address


class DepartureTable:
    """The departures by client, in the order in which they are reviewed."""

    def __init__(self) -> None:
        self._departures: dict[ClientId, Departure] = {}
        self._at: Counter[IpAddress] = Counter()

    def __len__(self) -> int:
        return len(self._departures)

    def __iter__(self) -> Iterator[ClientId]:
        return iter(self._departures)

    def __contains__(self, client: ClientId) -> bool:
        return client in self._departures

    def get(self, client: ClientId) -> Departure | None:
        return self._departures.get(client)

    def has_any_at(self, address: IpAddress) -> bool:
        return self._at[address] > 0

    def add(self, departure: Departure) -> None:
        """Add a departure, or replace the client's earlier one."""
        if (earlier := self._departures.get(departure.record.client)) is not None:
            self._at[earlier.address] -= 1
        self._departures[departure.record.client] = departure
        self._at[departure.address] += 1

    def remove(self, client: ClientId) -> Departure:
        departure = self._departures.pop(client)
        self._at[departure.address] -= 1
        return departure

    def move_to_end(self, client: ClientId) -> Departure:
        departure = self._departures[client] = self._departures.pop(client)
        return departure

    def succeeded(self, client: ClientId, owner: Rival) -> None:
        """Note a client's owner, as named in its own record or announcement."""
        departure = self._departures.get(client)
        if departure is not None and owner.epoch > departure.record.epoch:
            departure.successor, departure.resent_to = owner.instance, None
