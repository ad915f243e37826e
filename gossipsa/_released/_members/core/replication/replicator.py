from __future__ import annotations


class Replicator:
    def received(self, client: ClientId) -> int:
        """Sum of the highest numbers received on an owned client's SAs: grows while the client sends."""
        owned = self._owned.get(client)
        return sum(entry.received for entry in owned.record.counters) if owned is not None else 0
