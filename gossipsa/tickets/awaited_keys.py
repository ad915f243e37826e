"""Clients that came by tickets have no traffic before their keys are replaced: their IKE daemon is reminded.

One that is about to rekey its IKE_SA puts a rekey of its CHILD_SAs off (RFC 7296 section 2.25), and an IKE
daemon waits long before it tries again.
"""

from __future__ import annotations

from gossipsa.core.effects import RekeyChild
from gossipsa.identifiers import ClientId
from gossipsa.takeover.deadlines import Due
from gossipsa.takeover.part import Part, Shared

_FIRST_NS = 3_000_000_000
"""Longer than rekeys take while many clients come at once."""
_LONGEST_NS = 60_000_000_000


class AwaitedKeys(Part):
    """Asks again, less and less often."""

    def __init__(self, shared: Shared) -> None:
        super().__init__(shared)
        self._deadlines.on(Due.NEW_KEYS, self._ask_again)
        self._waits_ns: dict[ClientId, int] = {}

    def asked(self, client: ClientId, *, now_ns: int) -> None:
        """The IKE daemon was asked to replace the keys of a client, if that has any that cannot be used."""
        owned = self._replicator.get(client)
        if owned is not None and owned.installed.unusable:
            self._waits_ns[client] = _FIRST_NS
            self._deadlines.set(Due.NEW_KEYS, client, now_ns + _FIRST_NS)

    def _ask_again(self, client: ClientId, now_ns: int) -> None:
        owned = self._replicator.get(client)
        if owned is None or not owned.installed.unusable:
            del self._waits_ns[client]
            return
        for outbound_spi in sorted(owned.installed.unusable):
            self._outbox.do(RekeyChild(client=client, state=owned.record.state, outbound_spi=outbound_spi))
        self._waits_ns[client] = min(2 * self._waits_ns[client], _LONGEST_NS)
        self._deadlines.set(Due.NEW_KEYS, client, now_ns + self._waits_ns[client])
