"""The lanes (reserved ranges of ESP sequence numbers) that this instance holds, by key."""

from collections import OrderedDict

from gossipsa.core.replication.copy_observer import CopyObserver
from gossipsa.core.replication.interning import Interned
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import LaneBook, NumberRange, lanes_of

type KeyId = tuple[ClientId, int, GatewayInstance]
"""Client, outbound SPI and creator. The SPI alone is not unique, because clients choose it."""

_RETIRED_KEYS_MAX = 100_000
_SHARED_MAX = 8_192


class LaneLedger:
    """One lane book per key. Books outlive their records, so lanes that were given up are not accepted
    again.

    Attributes:
        keeps_spares: keep lanes for sharing (rule R11) after they were used or their record has left.
    """

    def __init__(self, observer: CopyObserver) -> None:
        self.keeps_spares = False
        self._observer = observer
        self._leftovers: list[tuple[KeyId, tuple[GatewayName, ...]]] = []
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

    def accept(self, key: KeyId, lanes: int, *, ceiling: int = 0) -> None:
        """Accept a grant. `ceiling` is from the record beside it, and covers the giver's ranges."""
        before = self.book(key)
        book = before.accept(lanes)
        self._keep(key, book if book == before else book.above(ceiling))

    def receive(self, key: KeyId, lanes: int, *, floor: int) -> None:
        """Accept shared lanes of a key whose record is here. The caller must not pass one share twice."""
        self._keep(key, self.book(key).receive(lanes, floor=floor))

    def share(self, key: KeyId, count: int) -> int:
        """Give away at most `count` lanes, for use above the book's `floor_for_others`."""
        self._observer.losing_lanes(key[0])
        book, lanes = self.book(key).share(count)
        self._update(key, book)
        return lanes

    def choose(self, key: KeyId, *, above: int) -> NumberRange | None:
        """Return this instance's first range above a number, and exclude it from later shares."""
        book = self.book(key)
        numbers = book.first_range(above)
        if numbers is not None:
            self._update(key, book.reserve(numbers))
        return numbers

    def reserve(self, key: KeyId, numbers: NumberRange) -> None:
        """Exclude a range from later shares, because the kernel has been given it."""
        self._update(key, self.book(key).reserve(numbers))

    def give(self, key: KeyId, *, in_use: NumberRange | None) -> int:
        """Give away lanes of a key, except those covering `in_use`. Return 0 if too few are left."""
        self._observer.losing_lanes(key[0])
        book, lanes = self.book(key).give(keep=lanes_of(in_use) if in_use else 0)
        if lanes:
            self._keep(key, book)
        return lanes

    def spend(self, key: KeyId, numbers: NumberRange) -> None:
        """Give up a range for good, because some of its numbers may have been sent."""
        self._observer.losing_lanes(key[0])
        book, lanes = self.book(key).reserve(numbers), lanes_of(numbers)
        self._update(key, book.set_aside(lanes) if self.keeps_spares else book.without(lanes))

    def set_aside(self, key: KeyId, heirs: tuple[GatewayName, ...]) -> None:
        """Retire a key whose record has left this gateway, but may live on at one of `heirs`."""
        self._observer.losing_lanes(key[0])
        if not self.keeps_spares:
            self.burn(key)
        elif (book := self._books.pop(key, None) or self._retired.get(key)) is not None:
            self._retire(key, book.set_aside())
            self._leftovers.append((key, heirs))

    def take_leftovers(self) -> list[tuple[KeyId, tuple[GatewayName, ...]]]:
        """Return the keys that were retired with their lanes since the last call, each with its heirs."""
        leftovers, self._leftovers = self._leftovers, []
        return leftovers

    def burn(self, key: KeyId) -> None:
        """Give up a key's lanes for good, because the key or its client is gone."""
        self._observer.losing_lanes(key[0])
        book = self._books.pop(key, None) or self._retired.get(key)
        if book is not None:
            self._retire(key, book.burn())

    def keep_unused(self, key: KeyId, heirs: tuple[GatewayName, ...] = ()) -> None:
        """Retire a key but keep its unused lanes, so that we can take the client back from its new owner."""
        book = self._books.pop(key, None)
        if book is not None:
            self._retire(key, book)
            if self.keeps_spares:
                self._leftovers.append((key, heirs))

    def _update(self, key: KeyId, book: LaneBook) -> None:
        for books in (self._books, self._retired):
            if key in books:
                books[key] = self._alike.one(book)

    def _retire(self, key: KeyId, book: LaneBook) -> None:
        self._retired[key] = self._alike.one(book)
        while len(self._retired) > _RETIRED_KEYS_MAX:
            self._retired.popitem(last=False)

    def _keep(self, key: KeyId, book: LaneBook) -> None:
        self._retired.pop(key, None)
        client, spi, creator = key
        self._books[(client, spi, self._creators.one(creator))] = self._alike.one(book)
