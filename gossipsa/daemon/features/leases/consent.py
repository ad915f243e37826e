"""Collects the other gateways' consent to a set of addresses. No IO."""

from __future__ import annotations

from collections.abc import Iterable

from gossipsa.daemon.features.leases.ledger import Bits


class Consent:
    """An answer counts for as long as the addresses stay proposed, so gateways need not answer together."""

    def __init__(self) -> None:
        self._proposed: Bits = 0
        self._granted: dict[str, Bits] = {}

    def propose(self, bits: Bits) -> bool:
        """Replace the proposal. Returns True if it has new addresses. Never call this during a question."""
        is_new, self._proposed = bool(bits & ~self._proposed), bits
        self._granted = {name: kept for name, granted in self._granted.items() if (kept := granted & bits)}
        return is_new

    def hear(self, gateway: str, *, objections: Bits) -> None:
        """Note an answer that was made after the last `propose`."""
        self._granted[gateway] = self._proposed & ~objections

    def of_all(self, gateways: Iterable[str]) -> Bits:
        """The proposed addresses to which all these gateways have agreed."""
        agreed = self._proposed
        for name in gateways:
            agreed &= self._granted.get(name, 0)
        return agreed
