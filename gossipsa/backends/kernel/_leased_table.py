"""An nftables table with large sets, whose rules apply only while this process renews a lease.

The lease is the one element of the set `running`, and the kernel expires it. Each transaction also replaces a
random element of the set `version`. That fails if another program has flushed the table or has restored an
older copy of it, and the table is then written again.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from contextlib import suppress

from gossipsa.backends._netlink import nftables as nft
from gossipsa.errors import KernelError

RUNNING = "running"
_VERSION = "version"
Sets = Mapping[str, frozenset[bytes]]


class LeasedTable:
    """Calls block while another program loads rules.

    Args:
        key_type, key: the lease's element. Rules look it up in `RUNNING`, so their packets must all have it.
    """

    def __init__(self, table: nft.Table, *, key_type: nft.KeyType, key: bytes, lease_s: float) -> None:
        self._table = table
        self._connection = nft.Connection(table)
        self._own_sets = table.new_set(RUNNING, key_type, nft.TIMEOUTS) + table.new_set(_VERSION, nft.MARK)
        self._renewal = table.flush(RUNNING) + table.add(RUNNING, [nft.element(key, int(lease_s * 1e9))])
        self._version = b""
        self._layout: bytes | None = None
        """What the kernel has: empty for no table, and None if that is unknown."""
        self._sets: Sets = {}

    def write(self, layout: bytes, sets: Sets) -> None:
        """Write what has changed, and renew the lease. Raises KernelError.

        Args:
            layout: the messages that create the sets and chains.
        """
        known, self._layout = self._layout, None
        if layout == known:
            with suppress(KernelError):
                self._update(sets)
                self._layout = layout
                return
        table, self._sets, self._version = self._table, {}, os.urandom(4)
        version = table.add(_VERSION, [nft.element(self._version)])
        self._connection.commit(table.delete() + table.create() + self._own_sets + layout + version)
        self._update(sets)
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

    def _update(self, sets: Sets) -> None:
        table = self._table
        for change in list(self._changes(sets)) or [b""]:
            old, self._version = self._version, os.urandom(4)
            self._connection.commit(
                table.remove(_VERSION, [nft.element(old)])
                + table.add(_VERSION, [nft.element(self._version)])
                + change
                + self._renewal
            )
        self._sets = sets

    def _changes(self, sets: Sets) -> Iterator[bytes]:
        """Yield messages that each fit into the socket's buffer."""
        for name, keys in sets.items():
            known = self._sets.get(name, frozenset())
            for encode, changed in ((self._table.remove, known - keys), (self._table.add, keys - known)):
                elements = [nft.element(key) for key in changed]
                for at in range(0, len(elements), nft.ELEMENTS_AT_ONCE):
                    yield encode(name, elements[at : at + nft.ELEMENTS_AT_ONCE])
