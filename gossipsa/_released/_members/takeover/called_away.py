"""Owned clients that another gateway, which took us for dead, told to come.

They may have obeyed it, though it heard no answer. A taker says at once when it has called a client whose
owner turns out to be alive, and again how that ended: until then it may take the client, and nothing needs
to be done. If it leaves the client to us, or dies before it says anything, the client is called back
(handover.py), unless it is heard.
"""

from __future__ import annotations

from typing import TypeVar

import msgspec

from gossipsa.identifiers import ClientId, Endpoint, GatewayName, Holder
from gossipsa.takeover.conflict import PATIENCE_NS

_KEPT_MAX = 65_536

T = TypeVar("T")


class Call(msgspec.Struct, frozen=True):
    """Who called a client."""

    taker: Holder
    next_message_id: int
    """That the client expects of its gateway, as far as the taker knew."""
    ended_ns: int = 0
    """When the taker left the client to us, or was lost."""
    remote: Endpoint | None = None
    """Where the client was heard, if it was."""


class CalledAway:
    """The calls that we were told of: those whose end the taker has still to tell, and those to undo."""

    def __init__(self) -> None:
        self._open: dict[ClientId, Call] = {}
        self._ended: dict[ClientId, Call] = {}

    def begin(self, client: ClientId, call: Call) -> None:
        """The taker waits for the client's answer."""
        remember(self._open, client, call)

    def end(self, client: ClientId, call: Call) -> None:
        """The taker left the client to us. The first word of it counts, but for where the client is."""
        self._open.pop(client, None)
        known = self._ended.get(client)
        if known is None:
            remember(self._ended, client, call)
        elif call.remote is not None:
            self._ended[client] = msgspec.structs.replace(known, remote=call.remote)

    def taker_lost(self, name: GatewayName, *, now_ns: int) -> None:
        """It failed, left, or began anew: it will never say how its calls ended."""
        for client, call in tuple(self._open.items()):
            if call.taker.gateway == name:
                self.end(client, msgspec.structs.replace(call, ended_ns=now_ns))

    def next_deadline_ns(self) -> int | None:
        """When the next client has been silent for long enough to be called back."""
        return next(iter(self._ended.values())).ended_ns + PATIENCE_NS if self._ended else None

    def pop_due(self, now_ns: int) -> tuple[ClientId, Call] | None:
        """The next client to call back, if it is time."""
        due_ns = self.next_deadline_ns()
        if due_ns is None or now_ns < due_ns:
            return None
        client = next(iter(self._ended))
        return client, self._ended.pop(client)


def remember(kept: dict[ClientId, T], client: ClientId, value: T) -> None:
    """Of too many, the oldest is forgotten."""
    kept[client] = value
    if len(kept) > _KEPT_MAX:
        del kept[next(iter(kept))]
