"""Tells from successive readings of the SAs whose sequence numbers have gone back. No IO."""

from collections.abc import Iterable, Mapping

from gossipsa.backends.kernel.backend import KernelSa, SaId

_WINDOW = 32
"""The smallest replay window of a client (RFC 4303 section 3.4.3)."""


class OutboundWatch:
    """gossipsa never lowers a number. If another program does, the client drops the packets as replays."""

    def __init__(self) -> None:
        self._highest: dict[SaId, int] = {}
        self._pairs: dict[SaId, object] = {}
        self._new: list[SaId] = []
        self._behind: set[SaId] = set()

    def set_back(
        self,
        sas: Mapping[SaId, KernelSa],
        changed: Iterable[KernelSa],
        served: Mapping[SaId, object],
        gone: Iterable[SaId] | None = None,
    ) -> set[SaId]:
        """Return those of the `served` SAs whose next number is far below one that they have used.

        Args:
            served: maps each SA to its pair. A repeated rekey gives an outbound SPI a new key and counter.
            gone: the SAs that only the previous call had, if known. This saves a look at each SA.
        """
        replaced = [key for key in self._behind if served.get(key) != self._pairs[key]]
        missing = self._highest.keys() - sas.keys() if gone is None else self._highest.keys() & gone
        for key in {*replaced, *missing}:
            del self._highest[key], self._pairs[key]
        new, self._new = self._new, []
        self._highest.update((key, sas[key].sent) for key in new if key in self._highest)
        for sa in changed:
            if sa.id not in served:
                self._highest.pop(sa.id, None)
                self._pairs.pop(sa.id, None)
            elif sa.id not in self._highest or served[sa.id] != self._pairs[sa.id]:
                # The reading may be older than the takeover, and show a number that a standby had prepared.
                self._highest[sa.id], self._pairs[sa.id] = 0, served[sa.id]
                self._new.append(sa.id)
            elif sa.sent > self._highest[sa.id]:
                self._highest[sa.id] = sa.sent
            else:
                self._behind.add(sa.id)
        known = self._behind & self._highest.keys()
        self._behind = {key for key in known if sas[key].sent < self._highest[key] - _WINDOW}
        return self._behind
