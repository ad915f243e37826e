"""Events on their way to their reader: the latest of each client.

A slow reader costs no memory, and sees no stale state beyond the one batch that lies ready for it.
"""

from __future__ import annotations

from itertools import count

import trio

from gossipsa.daemon.batches import AT_ONCE_MAX
from gossipsa.daemon.ike_daemon import ClientChanged, ClientDeleted, IkeDaemonEvent, MeansChanged
from gossipsa.identifiers import ClientId


class EventOutbox:
    """A queue with at most one event a client. Events about charon's life keep their place and are few."""

    def __init__(self) -> None:
        self._send, self.receive = trio.open_memory_channel[IkeDaemonEvent](AT_ONCE_MAX)
        self._pending: dict[ClientId | int | type[MeansChanged], IkeDaemonEvent] = {}
        self._numbers = count()
        self._wake = trio.Event()

    def put(self, event: IkeDaemonEvent) -> None:
        """Queue an event behind all others; an older one of the same client is dropped."""
        key: ClientId | int | type[MeansChanged]
        match event:
            case ClientChanged(client=client) | ClientDeleted(client=client):
                key = client
            case MeansChanged():
                key = MeansChanged
            case _:
                key = next(self._numbers)
        self._pending.pop(key, None)
        self._pending[key] = event
        self._wake.set()

    async def pump(self) -> None:
        """Hand events over until cancelled."""
        while True:
            while self._pending:
                # Taken out first: what is put meanwhile is newer.
                event = self._pending.pop(next(iter(self._pending)))
                try:
                    self._send.send_nowait(event)
                except trio.WouldBlock:
                    await self._send.send(event)
            self._wake = trio.Event()
            await self._wake.wait()
