"""Works out from the clients' records in which set each SPI belongs. No IO."""

import zlib
from collections import Counter, deque
from collections.abc import Iterable, Sequence

from gossipsa.backends.steering.rules import SHARED, set_of
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId, IpAddress

LINGER_S = 60.0
"""An SPI outlasts its record, which is missing for a while after a switchover, a drain or a restart."""
AT_ONCE = 1_024
"""So many records or keys take a few milliseconds, in which the daemon answers no other gateway."""


class SpiLists:
    """The SPIs of the own clients and of the copies.

    An entry is the number of a service address in one byte, and then a key of the sets. An entry without a
    key stands for SPIs that a record lacks.
    """

    def __init__(self, addresses: Sequence[IpAddress]) -> None:
        self._numbers = {address: bytes((number,)) for number, address in enumerate(addresses)}
        self._of_client: dict[ClientId, frozenset[bytes]] = {}
        self._users: Counter[bytes] = Counter()
        self._digests = list(range(len(addresses)))
        """For each address, a number that is equal on gateways that know the same SPIs there."""
        self._past_digests: set[int] = set()
        self._changed: set[bytes] = set()
        self._lingering: deque[tuple[float, list[bytes]]] = deque()

    def note(self, client: ClientId, record: ClientRecord | None) -> None:
        """Follow a client's current record."""
        before, after = self._of_client.pop(client, frozenset()), self._entries(record)
        if after:
            self._of_client[client] = after
        if before != after:
            self._past_digests.update(self._digests)
        for entry in before ^ after:
            self._users[entry] += 1 if entry in after else -1
            if self._users[entry] == (entry in after):
                self._digests[entry[0]] ^= zlib.crc32(entry)
                self._changed.add(entry[1:])
            if not self._users[entry]:
                del self._users[entry]

    def start_again(self, listed: Iterable[bytes]) -> None:
        """Count all keys as changed, and those that the kernel has."""
        self._changed.update(listed, (entry[1:] for entry in self._users))

    def digest(self, address: IpAddress) -> int | None:
        """Return the digest of an address's SPIs; None if a record lacks some."""
        number = self._numbers[address]
        return None if number in self._users else self._digests[number[0]]

    def take_digests(self) -> set[int]:
        """Return all digests since the last call. Under load, the present one rarely equals the holder's."""
        past, self._past_digests = self._past_digests, set()
        return past.union(self._digests)

    @property
    def has_changes(self) -> bool:
        return bool(self._changed)

    def take_changes(self, now_s: float) -> dict[bytes, str]:
        """Return the set for some keys that may belong in another one now; "" for none."""
        keys = [self._changed.pop() for _ in range(min(len(self._changed), AT_ONCE))]
        sets = {key: self._set_of(key) for key in keys if key}
        if unused := [key for key, name in sets.items() if not name]:
            self._lingering.append((now_s + LINGER_S, unused))
        sets = {key: name for key, name in sets.items() if name}
        while self._lingering and self._lingering[0][0] <= now_s and len(sets) < AT_ONCE:
            sets |= {key: self._set_of(key) for key in self._lingering.popleft()[1]}
        return sets

    def _entries(self, record: ClientRecord | None) -> frozenset[bytes]:
        if record is None or not (number := self._numbers.get(record.state.ike_sa.local.address)):
            return frozenset()
        state = record.state
        keys = [each.spis.initiator + each.spis.responder for each in state.ike_sas]
        keys += (each.inbound_spi.to_bytes(4) for each in state.children)
        if state.uncarried or not state.children:
            keys.append(b"")
        return frozenset(number + key for key in keys)

    def _set_of(self, key: bytes) -> str:
        match [address for address, number in self._numbers.items() if number + key in self._users]:
            case [address]:
                return set_of(address, key)
            case [_, _, *_] if len(key) == 4:
                return SHARED
        return ""
