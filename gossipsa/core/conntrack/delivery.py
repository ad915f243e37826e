"""The owner's queue of flow changes for one replica.

Only one message is in flight, so flows never pile up ahead of records in the TCP connection. Changes that
wait are merged, so a slow replica costs a bounded amount of memory.
"""

from collections.abc import Callable, Mapping
from itertools import islice

from gossipsa.core.model.flows import FLOWS_A_MESSAGE_MAX, Flow, FlowUpdate, UpdateFlows
from gossipsa.identifiers import ClientId, Epoch

_FIRST_TIMEOUT_NS = 2_000_000_000
_LONGEST_TIMEOUT_NS = 64_000_000_000

type Current = Callable[[ClientId], tuple[Epoch, Mapping[bytes, Flow]] | None]
"""Returns the epoch and flows of a client; None if the replica should no longer get them."""


class FlowDelivery:
    """Tracks which flows one replica lacks.

    Args:
        changes_max: beyond this many waiting changes, a client's flows are sent whole instead.
    """

    def __init__(self, *, changes_max: int) -> None:
        self._changes_max = changes_max
        self._epochs: dict[ClientId, Epoch] = {}
        """The clients of which the replica has been sent a complete copy, or the start of one."""
        self._waiting: dict[ClientId, dict[bytes, None]] = {}
        """The original tuples of changed flows. They are irrelevant for a client without an epoch."""
        self._in_flight: UpdateFlows | None = None
        self._timeout_ns = _FIRST_TIMEOUT_NS
        self._sent_ns = 0
        self.has_answered = False

    def note_change(self, client: ClientId, original: bytes) -> None:
        changed = self._waiting.setdefault(client, {})
        if client in self._epochs:
            changed[original] = None
            if len(changed) > self._changes_max:
                self.send_whole(client)

    def note_copy(self, client: ClientId, epoch: Epoch) -> None:
        """Queue all flows of a client, unless the replica has got them in this epoch."""
        if self._epochs.get(client) != epoch:
            self.send_whole(client)

    def send_whole(self, client: ClientId) -> None:
        self._epochs.pop(client, None)
        self._waiting[client] = {}

    def forget(self, client: ClientId) -> None:
        self._epochs.pop(client, None)
        self._waiting.pop(client, None)

    def acknowledged(self, number: int, incomplete: tuple[ClientId, ...]) -> None:
        self.has_answered = True
        self._timeout_ns = _FIRST_TIMEOUT_NS
        if self._in_flight is not None and self._in_flight.number == number:
            self._in_flight = None
            for client in incomplete:
                if client in self._epochs:
                    self.send_whole(client)

    def take_lost(self, *, now_ns: int) -> tuple[FlowUpdate, ...]:
        """Give up a message that is overdue, queue its clients again, and return its updates."""
        if self._in_flight is None or now_ns < self._sent_ns + self._timeout_ns:
            return ()
        lost, self._in_flight = self._in_flight.updates, None
        self._timeout_ns = min(2 * self._timeout_ns, _LONGEST_TIMEOUT_NS)
        for update in lost:
            self.send_whole(update.client)
        return lost

    def take_message(self, number: int, current: Current, *, now_ns: int) -> UpdateFlows | None:
        """Return the next message, if one is due. Clients take turns."""
        if self._in_flight is not None:
            return None
        updates: list[FlowUpdate] = []
        room = FLOWS_A_MESSAGE_MAX
        while self._waiting and room:
            client = next(iter(self._waiting))
            found = current(client)
            if found is None:
                self.forget(client)
                continue
            update = self._take_update(client, *found, room=room)
            room -= max(1, len(update.flows) + len(update.ended))
            updates.append(update)
        if updates:
            self._in_flight, self._sent_ns = UpdateFlows(number=number, updates=tuple(updates)), now_ns
        return self._in_flight

    def _take_update(
        self, client: ClientId, epoch: Epoch, flows: Mapping[bytes, Flow], *, room: int
    ) -> FlowUpdate:
        changed = self._waiting.pop(client)
        replaces = self._epochs.get(client) != epoch
        if replaces:
            self._epochs[client], changed = epoch, dict.fromkeys(flows)
        if len(changed) > room:
            rest, changed = changed, dict.fromkeys(islice(changed, room))
            for original in changed:
                del rest[original]
            self._waiting[client] = rest
        present, ended = [], []
        for original in changed:
            if (flow := flows.get(original)) is not None:
                present.append(flow)
            else:
                ended.append(original)
        return FlowUpdate(
            client=client, epoch=epoch, replaces=replaces, flows=tuple(present), ended=tuple(ended)
        )
