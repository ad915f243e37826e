"""Loads the steering rules, fills their sets, and notices if another program changes them."""

import errno
from collections.abc import Collection, Iterable, Mapping
from contextlib import closing, suppress
from itertools import batched

import trio

from gossipsa.backends.netlink import nftables as nft
from gossipsa.backends.programs import load_nftables
from gossipsa.backends.steering.rules import (
    COMPLETE,
    GUARD,
    PASSED,
    TABLE,
    USED,
    Steering,
    guard_messages,
    rules_text,
)
from gossipsa.errors import KernelError
from gossipsa.identifiers import IpAddress, IpNetwork

_COMPLETE_NS = 2_000_000_000
"""The limit on copies ends this soon after the daemon, because clients then get SPIs that are not listed."""


class SteeringTable:
    """The table of this network namespace, which outlasts the daemon. The coroutines raise KernelError."""

    def __init__(self, steering: Steering) -> None:
        self._steering = steering
        self._connection = nft.Connection(TABLE)
        self._guard = nft.Connection(GUARD)
        self._version = nft.Version(TABLE)
        self._rules: list[bytes] = []
        self._listed: dict[bytes, str] = {}
        """The set in which the kernel has each key."""
        self._sentinels = b"".join(
            change(name, [nft.element(key)])
            for name, key in steering.sentinels.items()
            for change in (TABLE.remove, TABLE.add)
        )

    def close(self) -> None:
        self._connection.close()
        self._guard.close()

    async def load(self, neighbours: Collection[IpNetwork]) -> list[bytes]:
        """Create or replace the rules. Returns the keys that the sets already have."""
        if problem := await load_nftables(rules_text(self._steering, neighbours)):
            raise KernelError(f"cannot load {TABLE}: {problem}", errno=errno.EINVAL)
        await trio.to_thread.run_sync(self._take_over)
        return list(self._listed)

    async def write(self, sets: Mapping[bytes, str]) -> None:
        """Put each key into the named set, or with "" into none. After an error, `load` must follow."""
        if changes := [(key, name) for key, name in sets.items() if name != self._listed.get(key, "")]:
            await trio.to_thread.run_sync(self._write, changes)

    async def renew(self, complete: Iterable[IpAddress]) -> set[int]:
        """Limit the copies for these addresses, and return the SPIs of the probes that have just passed.

        Raises:
            KernelError: another program has changed the rules, emptied a set, or restored an older table.
        """
        elements = [nft.element(each.packed, _COMPLETE_NS) for each in complete]
        return await trio.to_thread.run_sync(self._renew, TABLE.add(COMPLETE, elements) if elements else b"")

    async def has_logins(self) -> bool:
        """Return True if the rules have steered a login for this public address, even before `load`."""
        return self._steering.public.packed in await trio.to_thread.run_sync(nft.list_keys, TABLE, USED)

    def _take_over(self) -> None:
        self._guard.commit(guard_messages(self._steering))
        self._connection.commit(self._version.reset())
        self._rules = nft.list_rules(TABLE)
        self._listed = {
            key: name
            for name, sentinel in self._steering.sentinels.items()
            for key in nft.list_keys(TABLE, name)
            if key != sentinel
        }

    def _write(self, changes: list[tuple[bytes, str]]) -> None:
        for batch in batched(changes, nft.ELEMENTS_AT_ONCE, strict=False):
            removed: dict[str, list[bytes]] = {}
            added: dict[str, list[bytes]] = {}
            for key, name in batch:
                element = nft.element(key)
                if before := self._listed.pop(key, ""):
                    removed.setdefault(before, []).append(element)
                if name:
                    self._listed[key] = name
                    added.setdefault(name, []).append(element)
            messages = [TABLE.remove(*each) for each in removed.items()]
            messages += (TABLE.add(*each) for each in added.items())
            self._connection.commit(b"".join(messages))

    def _renew(self, complete: bytes) -> set[int]:
        if nft.list_rules(TABLE) != self._rules:
            raise KernelError(f"another program has changed {TABLE}", errno=errno.ESTALE)
        self._connection.commit(self._version.advance() + self._sentinels + TABLE.flush(COMPLETE) + complete)
        return set(map(int.from_bytes, nft.list_keys(TABLE, PASSED)))


def has_steering() -> bool:
    """Return True if the kernel has nftables and the table. Blocks."""
    with suppress(KernelError):
        return bool(nft.list_rules(TABLE))
    return False


def remove_steering() -> None:
    """Delete the table, if there is one. Blocks."""
    if has_steering():
        with suppress(KernelError), closing(nft.Connection(TABLE)) as connection:
            connection.commit(TABLE.delete())
