"""The records that the previous instance has left in this host's restart store.

They come without lanes, and may be as stale as a replica's copy: a release without the store may have run in
between. No replica vouches for them either, so their sessions may have ended long ago. An inherited record
therefore counts only if the IKE daemon has its IKE_SA, or reports its deletion.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import IkeSpis


class InheritedRecords:
    """Chooses between the inherited records and those that other gateways return.

    Attributes:
        clients: all whose records were inherited.
        on_trial: the clients that are being looked for by their inherited records, each with the returned
            record that counts if that fails.
    """

    def __init__(self, records: Iterable[ClientRecord] = ()) -> None:
        self._untried = {each.client: each for each in records}
        self._returned: set[IkeSpis] = set()
        self.clients = tuple(self._untried)
        self.on_trial: dict[ClientId, ClientRecord | None] = {}

    def has_untried(self) -> bool:
        return bool(self._untried)

    def newer_of(self, returned: ClientRecord) -> ClientRecord:
        """Return the record by which to look for a returned client. It has the higher ceilings of both."""
        if self._untried:
            self._returned.add(returned.state.ike_sa.spis)
        own = self._untried.pop(returned.client, None)
        if own is None:
            return returned
        returned = with_numbers_of(own, returned)
        if returned.version >= own.version:
            return returned
        self.on_trial[own.client] = returned
        if not returned.epoch.counter:
            # Another gateway owns the client. A higher epoch could win it back while it is idle.
            own = replace(own, epoch=returned.epoch)
        return with_numbers_of(returned, own)

    def take_unreturned(self, count: int) -> list[ClientRecord]:
        """Return up to `count` records that no gateway has returned, not even under another client ID."""
        records = (self._untried.popitem()[1] for _ in range(min(count, len(self._untried))))
        return [each for each in records if each.state.ike_sa.spis not in self._returned]


def with_numbers_of(other: ClientRecord, record: ClientRecord) -> ClientRecord:
    """Return `record` with the higher ceilings. A replica's copy also has those of claims, and counters."""
    raised = record.with_ceilings({key.outbound_spi: key.ceiling for key in other.keys})
    return raised.with_counters(other.counters) if other.epoch == record.epoch else raised
