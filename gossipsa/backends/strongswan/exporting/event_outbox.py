"""A queue of IKE daemon events that keeps only the latest event of each client.

A slow reader therefore causes no unbounded backlog, and sees at most one batch of outdated events.
"""

from itertools import count

import trio

from gossipsa.backends.batches import AT_ONCE_MAX
from gossipsa.backends.ike_daemon import IkeDaemonEvent
from gossipsa.core.model.inputs import CapabilitiesChanged, ClientChanged, ClientDeleted
from gossipsa.identifiers import ClientId


class EventOutbox:
    """Holds at most one event per client. The rare start and stop events of charon are all kept, in order."""

    def __init__(self) -> None:
        self._send, self.receive = trio.open_memory_channel[IkeDaemonEvent](AT_ONCE_MAX)
        self._pending: dict[ClientId | int | type[CapabilitiesChanged], IkeDaemonEvent] = {}
        self._numbers = count()
        self._wake, self._emptied = trio.Event(), trio.Event()

    @property
    def is_behind(self) -> bool:
        """True if events are waiting for room in the channel."""
        return bool(self._pending)

    def put(self, event: IkeDaemonEvent) -> None:
        """Append an event, dropping any queued event of the same client."""
        key: ClientId | int | type[CapabilitiesChanged]
        match event:
            case ClientChanged(client=client) | ClientDeleted(client=client):
                key = client
            case CapabilitiesChanged():
                key = CapabilitiesChanged
            case _:
                key = next(self._numbers)
        self._pending.pop(key, None)
        self._pending[key] = event
        self._wake.set()

    async def put_last(self, event: IkeDaemonEvent) -> None:
        """Append an event once no queued one can be replaced by a later one, and so fall behind it."""
        while self._pending:
            await self._emptied.wait()
        self.put(event)

    async def pump(self) -> None:
        """Pass queued events to the `receive` channel until cancelled."""
        while True:
            while self._pending:
                # Remove the event before sending, so that a newer one can be queued meanwhile.
                event = self._pending.pop(next(iter(self._pending)))
                try:
                    self._send.send_nowait(event)
                except trio.WouldBlock:
                    await self._send.send(event)
            self._emptied.set()
            self._wake, self._emptied = trio.Event(), trio.Event()
            await self._wake.wait()
