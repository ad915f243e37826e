"""Changes the attachments of owned clients, and reports when the replicas have the change."""

import msgspec

from gossipsa.core.model.attachments import AttachmentError, with_attachment
from gossipsa.core.model.effects import AttachmentChanged
from gossipsa.core.model.inputs import AttachmentGiven
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.replication.replicator import Replicator
from gossipsa.identifiers import ClientId

REPLICATION_WAIT_NS = 2_000_000_000
"""How long a request waits for the replicas. Replication continues after the answer."""
WAITING_MAX = 1_024
"""The limit on requests that wait for replicas. Beyond it, the oldest is answered early."""

_NOT_OWNED = (
    "this gateway does not serve the client. It may have disconnected or moved: see `gossipsa explain`"
)
_LEFT = "the client left this gateway before the change was replicated, so its new owner may lack the change"
_TOO_LARGE = "the client has so many CHILD_SAs and traffic selectors that its record has no room for more"


class _Waiting(msgspec.Struct, frozen=True):
    client: ClientId
    until_ns: int


class Attaching:
    """Handles `AttachmentGiven`, and answers it with `AttachmentChanged`."""

    def __init__(self, replicator: Replicator, outbox: Outbox) -> None:
        self._replicator = replicator
        self._outbox = outbox
        self._waiting: dict[int, _Waiting] = {}
        """By request number, oldest first."""

    def handle(self, event: AttachmentGiven, *, now_ns: int) -> None:
        """Set or delete an attachment of an owned client."""
        problem = self._apply(event)
        if event.request is None:
            if problem and problem != _NOT_OWNED:
                self._outbox.report("attachment-refused", client=event.client, detail=problem)
        elif problem:
            self._outbox.do(AttachmentChanged(request=event.request, problem=problem))
        else:
            self._waiting[event.request] = _Waiting(event.client, now_ns + REPLICATION_WAIT_NS)
            if len(self._waiting) > WAITING_MAX:
                self._answer(next(iter(self._waiting)))

    def finish(self, *, now_ns: int) -> None:
        """Answer the requests whose change is replicated, whose client has left, or whose time is up."""
        for request, waiting in tuple(self._waiting.items()):
            owned = self._replicator.get(waiting.client)
            if (
                owned is None
                or now_ns >= waiting.until_ns
                or len(owned.with_whole_state()) == len(owned.copies)
            ):
                self._answer(request)

    def next_deadline_ns(self) -> int | None:
        return next((waiting.until_ns for waiting in self._waiting.values()), None)

    def _apply(self, event: AttachmentGiven) -> str:
        """Change the record. Return why that is impossible, or an empty string."""
        owned = self._replicator.get(event.client)
        if owned is None:
            return _NOT_OWNED
        try:
            attachments = with_attachment(owned.record.attachments, event.name, event.value)
        except AttachmentError as error:
            return str(error)
        if (
            event.value is not None
            and not msgspec.structs.replace(owned.record, attachments=attachments).is_sound
        ):
            return _TOO_LARGE
        self._replicator.attach(event.client, attachments)
        return ""

    def _answer(self, request: int) -> None:
        owned = self._replicator.get(self._waiting.pop(request).client)
        if owned is None:
            self._outbox.do(AttachmentChanged(request=request, problem=_LEFT))
        else:
            self._outbox.do(AttachmentChanged(request=request, replicas=len(owned.with_whole_state())))
