"""The lanes (reserved ranges of ESP sequence numbers) that this instance holds, by key."""

from __future__ import annotations

from collections import OrderedDict

from gossipsa.core.replication.interning import Interned
from gossipsa.identifiers import ClientId, GatewayInstance
from gossipsa.ipsec.lanes import LaneBook, NumberRange, lanes_of

KeyId = tuple[ClientId, int, GatewayInstance]
"""Client, outbound SPI and creator. The SPI alone is not unique, because clients choose it."""

_RETIRED_KEYS_MAX = 100_000
_SHARED_MAX = 8_192


class LaneLedger:
    """One lane book per key. Books outlive their records, so lanes that were given up are not accepted
    again."""

    def __init__(self) -> None:
        self._books: dict[KeyId, LaneBook] = {}
        self._retired: OrderedDict[KeyId, LaneBook] = OrderedDict()
        """Books of keys whose records have left this gateway."""
        # Most keys share one of a few creators and have identical books.
        self._creators: Interned[GatewayInstance] = Interned(_SHARED_MAX)
        self._alike: Interned[LaneBook] = Interned(_SHARED_MAX)

    def book(self, key: KeyId) -> LaneBook:
        return self._books.get(key) or self._retired.get(key) or LaneBook()

    def create(self, key: KeyId) -> None:
        """Take all lanes of a key that our IKE daemon negotiated (rule R1). A known key is left unchanged."""
        if key not in self._books and key not in self._retired:
            self._keep(key, LaneBook.of_creator())

    def accept(self, key: KeyId, lanes: int) -> None:
        self._keep(key, self.book(key).accept(lanes))

    def give(self, key: KeyId, *, in_use: NumberRange | None) -> int:
        """Give away lanes of a key, except those covering `in_use`. Return 0 if too few are left."""
        book, lanes = self.book(key).give(keep=lanes_of(in_use) if in_use else 0)
        if lanes:
            self._keep(key, book)
        return lanes

    def spend(self, key: KeyId, numbers: NumberRange) -> None:
        """Give up the lanes of a range for good, because some of its numbers may have been sent."""
        for books in (self._books, self._retired):
            if (book := books.get(key)) is not None:
                books[key] = self._alike.one(book.without(lanes_of(numbers)))

    def burn(self, key: KeyId) -> None:
        """Give up a key's lanes for good: its record has left this gateway or was superseded."""
        book = self._books.pop(key, None) or self._retired.get(key)
        if book is not None:
            self._retire(key, book.burn())

    def keep_unused(self, key: KeyId) -> None:
        """Retire a key but keep its unused lanes, so that we can take the client back from its new owner."""
        book = self._books.pop(key, None)
        if book is not None:
            self._retire(key, book)

    def _retire(self, key: KeyId, book: LaneBook) -> None:
        self._retired[key] = self._alike.one(book)
        while len(self._retired) > _RETIRED_KEYS_MAX:
            self._retired.popitem(last=False)

    def _keep(self, key: KeyId, book: LaneBook) -> None:
        self._retired.pop(key, None)
        client, spi, creator = key
        self._books[(client, spi, self._creators.one(creator))] = self._alike.one(book)
