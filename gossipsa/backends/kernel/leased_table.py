"""An nftables table with large sets, whose rules apply only while this process renews a lease.

The lease is the one element of the set `running`, and the kernel expires it.
"""

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress

from gossipsa.backends.netlink import nftables as nft
from gossipsa.errors import KernelError

RUNNING = "running"
Changes = Mapping[str, Mapping[bytes, bool]]
"""By set: True for each key to add, and False for each key to remove."""


class LeasedTable:
    """Calls block while another program loads rules.

    Args:
        key_type, key: the lease's element. Rules look it up in `RUNNING`, so their packets must all have it.
    """

    def __init__(self, table: nft.Table, *, key_type: nft.KeyType, key: bytes, lease_s: float) -> None:
        self._table = table
        self._connection = nft.Connection(table)
        self._lease_set = table.new_set(RUNNING, key_type, nft.TIMEOUTS)
        self._renewal = table.flush(RUNNING) + table.add(RUNNING, [nft.element(key, int(lease_s * 1e9))])
        self._version = nft.Version(table)
        self._layout: bytes | None = None
        """What the kernel has: empty for no table, and None if that is unknown."""
        self.sets: dict[str, set[bytes]] = {}
        """The keys that the table should have."""

    def change(self, layout: bytes, changes: Changes) -> None:
        """Send changes and renew the lease, or delete the table if no key is left.

        Args:
            layout: the messages that create the sets and chains.

        Raises:
            KernelError: the changes are kept, and the next call writes the whole table.
        """
        added, removed = {}, {}
        for name, keys in changes.items():
            known = self.sets.setdefault(name, set())
            added[name] = {key for key, is_wanted in keys.items() if is_wanted and key not in known}
            removed[name] = {key for key, is_wanted in keys.items() if not is_wanted and key in known}
            known |= added[name]
            known -= removed[name]
        if not any(self.sets.values()):
            self.delete()
            return
        table, written, self._layout = self._table, self._layout, None
        if layout == written:
            with suppress(KernelError):
                self._commit([*_messages(table.remove, removed), *_messages(table.add, added)])
                self._layout = layout
                return
        self._connection.commit(
            table.delete() + table.create() + self._lease_set + self._version.reset() + layout
        )
        self._commit(list(_messages(table.add, self.sets)))
        self._layout = layout

    def delete(self) -> None:
        """Delete the table, if possible. One that stays behind has no effect once its lease has expired."""
        if self._layout != b"":
            self._layout = b""
            with suppress(KernelError):
                self._connection.commit(self._table.delete())
            self._connection.close()

    def suspend(self) -> None:
        """End the lease now, if possible, and leave the sets to the next instance."""
        if self._layout:
            with suppress(KernelError):
                self._connection.commit(self._table.flush(RUNNING))
        self._connection.close()

    def _commit(self, messages: list[bytes]) -> None:
        for message in messages or [b""]:
            self._connection.commit(self._version.advance() + message + self._renewal)


def _messages(encode: Callable[[str, list[bytes]], bytes], sets: Mapping[str, set[bytes]]) -> Iterator[bytes]:
    """Yield messages that each fit into the socket's buffer."""
    for name, keys in sets.items():
        elements = [nft.element(key) for key in keys]
        for at in range(0, len(elements), nft.ELEMENTS_AT_ONCE):
            yield encode(name, elements[at : at + nft.ELEMENTS_AT_ONCE])
