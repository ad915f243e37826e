"""Rate-limits events that are normal and frequent in a mesh of mixed versions."""

import msgspec

from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import GatewayName

_INTERVAL_NS = 60_000_000_000


class _Untold(msgspec.Struct):
    count: int = 0
    due_ns: int = -(1 << 62)


class RareReport:
    """Reports one kind of event at most once a minute per gateway, with the count since the last report."""

    def __init__(self, event: str, outbox: Outbox) -> None:
        self._event = event
        self._outbox = outbox
        self._untold: dict[GatewayName, _Untold] = {}

    def count(self, gateway: GatewayName, times: int, *, now_ns: int) -> None:
        untold = self._untold.setdefault(gateway, _Untold())
        untold.count += times
        if now_ns >= untold.due_ns:
            self._outbox.report(self._event, gateway=gateway, count=untold.count)
            untold.count, untold.due_ns = 0, now_ns + _INTERVAL_NS

    def forget(self, gateway: GatewayName) -> None:
        self._untold.pop(gateway, None)
