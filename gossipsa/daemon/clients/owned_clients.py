"""The daemon's view of the clients that this gateway owns: their records, changes and attachments."""

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from itertools import count

import trio

from gossipsa.core.inspection.inspection import Inspection
from gossipsa.core.model.attachments import AttachmentError, check_attachment
from gossipsa.core.model.effects import AttachmentChanged, OwnedClientChanged
from gossipsa.core.model.inputs import AttachmentGiven, Input
from gossipsa.core.model.record import ClientRecord
from gossipsa.identifiers import ClientId

Listener = Callable[[OwnedClientChanged], None]
"""Called right after the run of the core that made the change. Must not block."""


class OwnedClients:
    """Lets other parts of the daemon follow the owned clients, and attach values to them.

    Effects are dispatched before any other task runs. A task that reads `records` and starts to listen
    without a checkpoint in between therefore sees every change exactly once.

    Args:
        tell: passes an input to the core.
    """

    def __init__(self, inspection: Inspection, *, tell: Callable[[Input], Awaitable[None]]) -> None:
        self._inspection = inspection
        self._tell = tell
        self._listeners: list[Listener] = []
        self._numbers = count()
        self._answers: dict[int, trio.MemorySendChannel[AttachmentChanged]] = {}

    @property
    def has_settled(self) -> bool:
        """True once the clients that the previous instance left on this host are adopted or released."""
        return self._inspection.has_settled

    def record(self, client: ClientId) -> ClientRecord | None:
        return self._inspection.owned_record(client)

    def records(self) -> list[ClientRecord]:
        return self._inspection.owned_records()

    def listen(self, listener: Listener) -> None:
        """Pass every future change to `listener`."""
        self._listeners.append(listener)

    @contextmanager
    def listening(self, listener: Listener) -> Iterator[None]:
        """Like `listen`, until the block ends."""
        self.listen(listener)
        try:
            yield
        finally:
            self._listeners.remove(listener)

    def hear(self, effect: OwnedClientChanged | AttachmentChanged) -> None:
        """Carry out one of the core's effects."""
        if isinstance(effect, OwnedClientChanged):
            for listener in self._listeners:
                listener(effect)
        elif (answer := self._answers.get(effect.request)) is not None:
            answer.send_nowait(effect)

    async def attach(self, client: ClientId, name: str, value: bytes | None) -> None:
        """Set an attachment, or delete it if `value` is None, without waiting for the outcome.

        Nothing happens if the client is not owned here. If its allowance is used up, the core reports the
        event `attachment-refused`.

        Raises:
            AttachmentError: the name is invalid, or the value is too large.
        """
        check_attachment(name, value)
        await self._tell(AttachmentGiven(client=client, name=name, value=value))

    async def attach_confirmed(self, client: ClientId, name: str, value: bytes | None) -> int:
        """Like `attach`, but wait for the replicas. Returns how many of them have acknowledged the change.

        Raises:
            AttachmentError: the change was refused, or the client is not owned here or has just left.
        """
        check_attachment(name, value)
        request = next(self._numbers)
        self._answers[request], answers = trio.open_memory_channel[AttachmentChanged](1)
        try:
            await self._tell(AttachmentGiven(client=client, name=name, value=value, request=request))
            answer = await answers.receive()
        finally:
            del self._answers[request]
        if answer.problem:
            raise AttachmentError(answer.problem)
        return answer.replicas
