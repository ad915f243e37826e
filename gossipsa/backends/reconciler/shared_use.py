"""Reference counting for kernel objects that clients can share, such as a block or a route."""

from collections.abc import Hashable, Iterable, Iterator

from gossipsa.identifiers import ClientId


class SharedUse[Thing: Hashable]:
    """Tracks which clients use each object. An object may be deleted when its last user releases it."""

    def __init__(self) -> None:
        self._users: dict[Thing, dict[ClientId, None]] = {}
        self._used: dict[ClientId, dict[Thing, None]] = {}

    def take(self, client: ClientId, things: Iterable[Thing]) -> None:
        """Add objects to those that a client uses."""
        for thing in things:
            self._users.setdefault(thing, {})[client] = None
            self._used.setdefault(client, {})[thing] = None

    def release(self, client: ClientId) -> tuple[Thing, ...]:
        """Release all of a client's objects. Return those that now have no user."""
        unused = []
        for thing in self._used.pop(client, {}):
            users = self._users[thing]
            del users[client]
            if not users:
                del self._users[thing]
                unused.append(thing)
        return tuple(unused)

    def drop(self, thing: Thing) -> None:
        """Forget an object, even if clients still use it."""
        for client in self._users.pop(thing, {}):
            del self._used[client][thing]

    def of(self, client: ClientId) -> tuple[Thing, ...]:
        """Return the objects that a client uses."""
        return tuple(self._used.get(client, ()))

    def users_of(self, thing: Thing) -> tuple[ClientId, ...]:
        return tuple(self._users.get(thing, ()))

    def __contains__(self, thing: object) -> bool:
        return thing in self._users

    def __iter__(self) -> Iterator[Thing]:
        return iter(self._users)

    def __len__(self) -> int:
        return len(self._users)
