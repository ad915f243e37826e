"""Running counts of the owned clients at each local address that each standby could take over."""

from collections import Counter

from gossipsa.core.replication.owned_record import OwnedRecord
from gossipsa.identifiers import ClientId, GatewayName, IpAddress


class StandbyCounts:
    """`Replicator` notes each client whose record or copies have changed."""

    def __init__(self) -> None:
        self._noted: dict[ClientId, tuple[Counter[str], tuple[GatewayName, ...]]] = {}
        self._counts: dict[IpAddress, Counter[str]] = {}

    def at(self, address: IpAddress) -> Counter[str]:
        return +self._counts.get(address, Counter())

    def note(self, owned: OwnedRecord) -> None:
        self.forget(owned.record.client)
        if names := tuple([each.gateway for each in owned.standbys() if not owned.is_endangered_at(each)]):
            address = owned.record.state.ike_sa.local.address
            if (counts := self._counts.get(address)) is None:
                counts = self._counts[address] = Counter()
            self._noted[owned.record.client] = counts, names
            for name in names:
                counts[name] += 1

    def forget(self, client: ClientId) -> None:
        if client in self._noted:
            counts, names = self._noted.pop(client)
            for name in names:
                counts[name] -= 1
