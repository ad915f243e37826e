"""The step that gives armed clients traffic: it sends their messages, without a block and once only.

It has its own queue, because planning each client would cost as much as the kernel's work.
"""

from collections import deque

from gossipsa.backends.kernel.buffers import UndoneError
from gossipsa.backends.kernel.data_paths import NotInstalledError
from gossipsa.backends.reconciler.arming import Armed, Arming
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.backends.reconciler.entry import Empty, Entry, Forwarding, ImportProgress, Step, Unknown
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.loop import Loop
from gossipsa.backends.reconciler.obstacles import why_in_use
from gossipsa.backends.reconciler.runtime import Signal
from gossipsa.core.model.effects import ForwardArmed
from gossipsa.core.model.inputs import ArmedForwarded
from gossipsa.ipsec.security_association import IkeSpis

_BATCH_MAX = 256
_FORWARDING = Forwarding()


class Sending:
    def __init__(self, loop: Loop, arming: Arming) -> None:
        self._loop = loop
        self._arming = arming
        self._queue: deque[Entry] = deque()
        self._messages: dict[Entry, Armed] = {}
        self.unsent: dict[IkeSpis, ImportProgress] = {}
        """Where the queued clients' requests are kept. After a lost retransmission, the next takes 7 s."""
        self._changed = Signal(loop.host.runtime)
        loop.steps[Step.SEND] = self._send

    def submit(self, effect: ForwardArmed) -> None:
        """Queue the clients. Their later effects wait until they have been sent."""
        host, skipped, entries = self._loop.host, [], []
        for client in effect.clients:
            if (armed := self._arming.take(client)) is None or client in host.table.entries:
                skipped.append(client)
            else:
                entries.append(host.table.admit(armed.entry))
                self._messages[armed.entry] = armed
                self.unsent[armed.entry.state.ike_sa.spis] = armed.phase.importing
        if skipped:
            host.answers.append(ArmedForwarded(skipped=tuple(skipped)))
        self._loop.reserve(entries, Step.SEND)
        self._queue += entries
        self._changed.notify()

    async def run(self) -> None:
        runtime = self._loop.host.runtime
        while True:
            while not self._queue:
                await self._changed.wait()
            batch = Batch([self._queue.popleft() for _ in range(min(_BATCH_MAX, len(self._queue)))])
            with runtime.shielded():
                await self._loop.perform(Step.SEND, batch)
            for entry in batch.all:
                self.unsent.pop(entry.state.ike_sa.spis, None)
            self._loop.release(batch)
            await runtime.checkpoint()

    async def _send(self, host: Host, batch: Batch) -> None:
        assert host.paths is not None
        armed = {entry: self._messages.pop(entry) for entry in batch}
        unguarded = await host.safeguards.guard_arriving({e.client: armed[e].networks for e in batch})
        await host.safeguards.flows_written([entry.client for entry in batch])
        for entry, each in armed.items():
            if entry.client in unguarded or not _is_free(host, entry, each):
                batch.fail(entry, "the client needs an ordinary installation")
            else:
                _occupy(host, entry, each)
        sent = list(batch)
        answers = await host.calls.kernel_items(host.paths.send, [armed[e].buffer for e in sent], retry=False)
        skipped, failed = [entry.client for entry in batch.errors], []
        for entry, error in zip(sent, answers, strict=True):
            if error is None:
                entry.goal, entry.phase = _FORWARDING, armed[entry].phase
                continue
            batch.fail(entry, error)
            host.abandon(entry, Empty() if isinstance(error, NotInstalledError | UndoneError) else Unknown())
            entry.has_stale_routes = True
            if isinstance(error, NotInstalledError):
                entry.history.note_unsent()
                skipped.append(entry.client)
            else:
                failed.append(entry.client)
        forwarded = tuple(entry.client for entry in batch)
        host.answers.append(ArmedForwarded(forwarded=forwarded, skipped=tuple(skipped), failed=tuple(failed)))


def _is_free(host: Host, entry: Entry, armed: Armed) -> bool:
    """Tell whether nothing on the host has the client's numbers, SPIs, traffic or routes now."""
    offer = armed.offer
    return not (
        entry.history.has_unconfirmed_import
        or entry.history.has_used(offer.numbers)
        or not host.table.by_sa.keys().isdisjoint(armed.sas)
        or (host.served.overlaps(armed.needs.traffic) and why_in_use(host, armed.needs))
        or host.blocks.holds_any(armed.needs.traffic)
        or host.blocks.inherited_by(offer.state)
        or host.leftovers.of(offer.state)
        or host.routes.is_taken(armed.routes, offer.route_generation)
    )


def _occupy(host: Host, entry: Entry, armed: Armed) -> None:
    """Spend the client's numbers, and keep the steps of other clients off its traffic and routes."""
    host.served.take(entry.client, entry.state, armed.needs.traffic)
    host.routes.note_added(entry.client, armed.routes, armed.offer.route_generation)
    if entry.history.is_blank:
        entry.history = armed.history
        return
    # The client was here before, and this host may have received more than the record says.
    entry.history.take(entry.state, armed.offer.numbers)
    windows = {each.inbound_spi: (each.received, each.window_bitmap) for each in armed.offer.numbers}
    windows |= {each.inbound_spi: (each.received, each.window_bitmap) for each in armed.counters}
    for pair in sa_pairs(entry.state):
        armed.buffer.set_window(pair[1].spi, *entry.history.note_received(pair, *windows[pair[1].spi]))
