"""Addresses that have gone to another gateway while we still own clients of theirs."""

from __future__ import annotations

from gossipsa.addresses.part import Part, Shared
from gossipsa.identifiers import IpAddress

_MS = 1_000_000
_COPYING_NS = 1_000 * _MS
"""Whoever has no copies by then gets none."""
_LOOK_NS = 20 * _MS


class Partings(Part):
    """The clients are let go when the holder has their copies: after a partition it has none of those that
    connected meanwhile, and nobody else can call them."""

    def __init__(self, shared: Shared) -> None:
        super().__init__(shared)
        self._ends_ns: dict[IpAddress, int] = {}
        self._look_ns = 0

    def begin(self, address: IpAddress, *, now_ns: int) -> None:
        self._ends_ns.setdefault(address, now_ns + _COPYING_NS)
        self._look_ns = 0

    def next_deadline_ns(self) -> int | None:
        return self._look_ns if self._ends_ns else None

    def take_due(self, *, now_ns: int) -> tuple[IpAddress, ...]:
        """Those whose clients may go now."""
        if not self._ends_ns or now_ns < self._look_ns:
            return ()
        self._look_ns = now_ns + _LOOK_NS
        due = tuple(
            each for each, end_ns in self._ends_ns.items() if now_ns >= end_ns or self._is_copied(each)
        )
        for address in due:
            del self._ends_ns[address]
        return due

    def _is_copied(self, address: IpAddress) -> bool:
        holder = self._known.meet(address).holder
        return holder is None or not self._peers.is_live(holder) or self._clients.has_copies(address, holder)
