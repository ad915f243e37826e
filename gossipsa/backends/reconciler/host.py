"""What the steps work on, and the two operations that several of them need: deleting SAs, and importing."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from gossipsa.backends.ike_daemon import IkeDaemon, ImportClient
from gossipsa.backends.kernel.backend import Answer, Kernel, KernelSa, SaId
from gossipsa.backends.kernel.buffers import Buffers
from gossipsa.backends.kernel.prefix import Prefix
from gossipsa.backends.kernel.sa_keys import KeyedSa, SaKey, keyed_sas
from gossipsa.backends.reconciler.blocks import Blocks
from gossipsa.backends.reconciler.calls import Batch, Calls, known_keys
from gossipsa.backends.reconciler.client_parts import Sas, counters_in, sa_ids
from gossipsa.backends.reconciler.entry import Absent, Entry, KernelOnly, Phase, Step
from gossipsa.backends.reconciler.leftovers import Leftovers
from gossipsa.backends.reconciler.lingering import still_lingering
from gossipsa.backends.reconciler.routes import MovedSites, Routes
from gossipsa.backends.reconciler.runtime import Runtime, Signal
from gossipsa.backends.reconciler.scopes import Scopes, scope_sources
from gossipsa.backends.reconciler.served import ServedTraffic
from gossipsa.backends.reconciler.table import Table
from gossipsa.core.model.effects import OutboundNumbers, Report
from gossipsa.core.model.inputs import Input
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId, IpAddress
from gossipsa.ipsec.security_association import ClientState

type States = Mapping[ClientId, ClientState]

_SAS_WAIT_S = 1.0
"""How long to wait for the next imported SA to appear in the kernel."""
_SAS_POLL_S = 0.02


@dataclass(frozen=True, slots=True, kw_only=True)
class Safeguards:
    """The parts of the driver that must act before a client's traffic starts or its policies go."""

    guard_arriving: Callable[[Mapping[ClientId, tuple[Prefix, ...]]], Awaitable[Mapping[ClientId, str]]]
    """Guards the networks of clients that move here. Returns why some must not be installed."""
    flows_written: Callable[[list[ClientId]], Awaitable[None]]
    """Returns once the clients' connection tracking entries are in the kernel."""
    is_own: Callable[[ClientState], bool]
    """Tells whether a client's networks belong to this gateway."""
    guard_own: Callable[[], Awaitable[None]]
    """Guards this gateway's own client networks, because one of its clients moves away."""
    guard_departing: Callable[[States], Awaitable[None]]
    """Guards the outer traffic of clients that are blocked and still have their policies."""


class Host:
    """The kernel and the IKE daemon, and what this instance has put there.

    Args:
        paths: None if the IKE daemon installs every client itself.
        announces_own, moved_sites: see `Routes`.

    Attributes:
        served: the clients whose traffic is never blocked or unrouted for another client's sake.
        answers: the inputs that the loop has yet to pass to the core.
        reconfigurations: how often the IKE daemon's files or the tunnel interfaces have changed.
        arming_has_work: wakes `Arming`, which must review its clients after such a change.
    """

    def __init__(
        self,
        kernel: Kernel,
        ike: IkeDaemon,
        *,
        paths: Buffers[Any] | None,
        safeguards: Safeguards,
        runtime: Runtime,
        announces_own: bool,
        report: Callable[[Report], None],
        is_service_address: Callable[[IpAddress], bool],
        moved_sites: MovedSites,
    ) -> None:
        self.kernel, self.ike, self.paths = kernel, ike, paths
        self.safeguards, self.runtime, self.report = safeguards, runtime, report
        self.calls = Calls(kernel, runtime)
        self.table = Table()
        self.is_service_address = is_service_address
        self.scopes = Scopes(scope_sources(kernel, ike))
        self.served = ServedTraffic(self.scopes)
        self.blocks = Blocks(kernel, runtime, self.scopes, self.served, self.table.entries)
        self.routes = Routes(
            kernel, self.calls, self.table.entries, announces_own=announces_own, moved_sites=moved_sites
        )
        self.leftovers = Leftovers(self.scopes)
        self.ike_restarts = 0
        self.answers: list[Input] = []
        self.reconfigurations = 0
        self.arming_has_work = Signal(runtime)

    def report_failures(self, event: str, batch: Batch, *, once_for: Step | None = None) -> None:
        """Report each client that has failed; with `once_for`, not again when that step is retried."""
        for entry, reason in batch.failures():
            if once_for is None or not entry.failures(once_for):
                self.report(Report(event=event, client=entry.client, detail=reason))

    async def refresh_scopes(self) -> None:
        """See `Scopes.refresh`."""
        before, unusable = self.scopes.policies, self.scopes.unusable
        await self.scopes.refresh()
        if (before, unusable) != (self.scopes.policies, self.scopes.unusable):
            self.reconfigurations += 1
            self.arming_has_work.notify()
        if changed := {child for (_, child), _ in before.items() ^ self.scopes.policies.items()}:
            for entry in tuple(self.table.entries.values()):
                if any(child.name in changed for child in entry.state.children):
                    self._note_scopes(entry)
                    await self.runtime.checkpoint()

    def _note_scopes(self, entry: Entry) -> None:
        if entry.client in self.served:
            self.served.take(entry.client, entry.state)

    @property
    def has_few_arrivals(self) -> bool:
        """True if the IKE daemon can import all arriving clients without keeping any waiting for long."""
        arriving = len(self.table.unconfirmed) + len(self.table.not_imported)
        return self.paths is not None and arriving < self.paths.worthwhile_from

    def rivals(self, entry: Entry) -> list[Entry]:
        """Return served clients that have this one's traffic, such as the peer's next connection."""
        users = [self.served.user_of(each, besides=entry.client) for each in self.scopes.traffic(entry.state)]
        return [self.table.entries[user] for user in users if user is not None]

    def abandon(self, entry: Entry, phase: Phase) -> None:
        """Have a client removed from the host."""
        entry.sent = entry.phase.importing.sent if isinstance(entry.phase, KernelOnly) else None
        entry.goal, entry.phase, entry.moves, entry.unusable = Absent(), phase, (), ()
        entry.retries.clear()
        self.served.leave(entry.client)

    async def withdraw(self, batch: Batch) -> Sas:
        """Delete all SAs that could carry the clients' traffic. Return the final states of the real ones."""
        final: dict[SaId, KernelSa] = {}

        async def withdraw_sas(keys: Sequence[SaKey]) -> tuple[Answer, ...]:
            answers = await self.kernel.withdraw_sas(keys)
            final.update({each.id: each for each in answers if isinstance(each, KernelSa)})
            return tuple(None if isinstance(each, KernelSa) else each for each in answers)

        def others(entry: Entry) -> list[SaId]:
            ids = dict.fromkeys((*sa_ids(entry.state), *entry.former_sas, *self.leftovers.of(entry.state)))
            withdrawn = {key.id for key in keys[entry]}
            return [
                sa_id for sa_id in ids if sa_id not in withdrawn and not self.table.is_foreign(sa_id, entry)
            ]

        keys = {
            entry: [key for key in known_keys(entry.state) if not self.table.is_foreign(key.id, entry)]
            for entry in batch
        }
        await self.calls.kernel(batch, withdraw_sas, keys.__getitem__, retry=True)
        for entry in keys:
            entry.history.note_final(entry.state, final)
            if entry.order is not None:
                entry.order.counters = counters_in(final, entry.state) or entry.order.counters
        await self.calls.kernel(batch, self.kernel.delete_sas, others, retry=True)
        for entry in batch:
            self.leftovers.forget(self.leftovers.of(entry.state))
            entry.former_sas = ()
        await self._delete_lingering(batch.where(lambda entry: entry.lingering))
        return final

    async def _delete_lingering(self, batch: Batch) -> None:
        try:
            sas = await self.calls.sas([sa_id for entry in batch for sa_id, _ in entry.lingering])
        except KernelError as error:
            batch.fail_all(error)
            return

        def unused(entry: Entry) -> list[SaId]:
            return [
                key for key, _ in still_lingering(entry, sas) if self.table.by_sa.get(key, entry) is entry
            ]

        await self.calls.kernel(batch, self.kernel.delete_sas, unused, retry=True)
        for entry in batch:
            entry.lingering = ()

    async def import_decoys(self, batch: Batch) -> None:
        """Let the IKE daemon install blocked clients with random keys, and wait for their SAs."""
        entries = list(batch)
        scoped = batch.where(lambda entry: self.scopes.scoped_sas(entry.state))
        expected = {entry: self.scopes.traffic(entry.state) for entry in scoped}
        await self.calls.ike(batch, self.ike.import_clients, as_import)
        missing, progress_s = batch.where(bool), self.runtime.now_s()
        while missing:
            try:
                unseen = await self.scopes.learn(entry.state for entry in missing)
            except KernelError as error:
                missing.fail_all(error)
                break
            present = (await self.calls.read(missing)).keys() - unseen
            left = {entry for entry in missing if not present >= set(sa_ids(entry.state))}
            if len(left) < len(missing.all):
                progress_s = self.runtime.now_s()
            elif self.runtime.now_s() - progress_s >= _SAS_WAIT_S:
                missing.fail_all("the IKE daemon did not install the client's SAs; see its log")
            if missing := missing.where(left.__contains__):
                await self.runtime.sleep(_SAS_POLL_S)
        for entry in entries:
            entry.history.has_unconfirmed_import = entry in batch.errors
        # Only decoys have been unblocked so far.
        if elsewhere := scoped.where(lambda entry: self.scopes.traffic(entry.state) != expected[entry]):
            for entry in elsewhere:
                self._note_scopes(entry)
            await self.blocks.add(elsewhere)

    async def write_keys(self, batch: Batch, offers: Callable[[Entry], tuple[OutboundNumbers, ...]]) -> None:
        """Replace the decoys. This spends the offered numbers, whatever the kernel answers."""

        def keyed(entry: Entry) -> list[KeyedSa]:
            usable = {offer.outbound_spi for offer in offers(entry) if entry.history.can_send(offer)}
            entry.unusable = tuple(
                c.outbound_spi for c in entry.state.children if c.outbound_spi not in usable
            )
            entry.retries.pop(Step.REPLACE_KEYS, None)
            # An SA whose end is unknown may have moved already, and have used its new range too.
            entry.moves = tuple(move for move in entry.moves if move.outbound_spi in usable)
            path = entry.history.take(entry.state, offers(entry))
            return keyed_sas(entry.state, path.limits, path.numbers)

        await self.calls.kernel(batch, self.kernel.replace_sas, keyed)


def as_import(entry: Entry) -> ImportClient:
    return ImportClient(client=entry.client, state=entry.state, with_decoy_keys=True)
