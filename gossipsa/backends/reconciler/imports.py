"""The step that gives the IKE daemon a client that only the kernel carries: after a takeover that bypassed
the daemon, or after the daemon has restarted.

The IKE daemon cannot install an SA that exists. So the client is blocked, its SAs are deleted, and the
IKE daemon's decoys are replaced with SAs that continue their numbers. The client has no traffic meanwhile, so
few are suspended at a time, and none while an earlier one is still waiting.
"""

import math
from collections.abc import Callable

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import OutboundBlock
from gossipsa.backends.reconciler.arrival import forward
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.client_parts import client_routes, inbound_id, sa_ids, sa_pairs
from gossipsa.backends.reconciler.entry import (
    Active,
    Entry,
    ImportProgress,
    KernelOnly,
    Passive,
    Serving,
    Suspended,
    Unknown,
)
from gossipsa.backends.reconciler.host import Host, as_import
from gossipsa.backends.reconciler.numbers import remaining_numbers
from gossipsa.backends.reconciler.repair import is_replaced, note_rekeys
from gossipsa.backends.reconciler.traffic import why_unblockable
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import ClientLost, ClientNotImported, NumbersSpent
from gossipsa.errors import IkeDaemonUnavailableError

BATCH_MAX = 256
"""These clients share one activation, whose cost grows with the number of the IKE daemon's clients."""
REFUSED_MAX_S = 60.0
"""Report a restore to the core once it has failed for this long. charon may load its connections late."""
FIRST_REFUSED_MAX_S = 15.0
"""The same for the import after a takeover."""
SUSPENDED_MAX_S = 10.0
FAILURES_MAX = 3
"""A client without traffic is released after that time, or after this many imports were refused."""
_FIRST_GROUP, GROUP_MAX = 2, 24
"""These clients pause together. Groups double while their imports succeed. They do not depend on elapsed
time, because any other load would then shrink them, and make each client more expensive."""
ROUND_S = 2.0
_POSTPONED = IkeDaemonUnavailableError("the import of another client has not succeeded yet")


class ImportRounds:
    """A slow round ends early if `is_awaited`, and the loop plans the clients that are left again."""

    def __init__(self, is_awaited: Callable[[list[Entry]], bool]) -> None:
        self._is_awaited = is_awaited
        self._group_size = _FIRST_GROUP
        self.progress_s = -math.inf
        """When the last group got its traffic back."""

    async def __call__(self, host: Host, batch: Batch) -> None:
        if host.table.suspended:
            batch.where(lambda entry: isinstance(entry.phase, KernelOnly)).fail_all(_POSTPONED)
        await host.calls.ike(batch, host.ike.await_configured, as_import)
        await host.calls.ike(batch, host.ike.check_clients, as_import)
        for entry in batch:
            # The import would replace the policies of the peer's newer connection.
            if not _progress(entry).restores and any(each.phase == Active() for each in host.rivals(entry)):
                _give_up(host, batch, entry, "in-use: the client has reconnected to this gateway")
        waiting, overdue_s = list(batch), host.runtime.now_s() + ROUND_S
        while waiting and not (host.runtime.now_s() > overdue_s and self._is_awaited(batch.all)):
            some, waiting = waiting[: self._group_size], waiting[self._group_size :]
            await _replace_sas(host, batch.where(some.__contains__))
            if any(isinstance(entry.phase, Suspended) for entry in some):
                batch.where(waiting.__contains__).fail_all(_POSTPONED)
                self._group_size = _FIRST_GROUP
                break
            self.progress_s = host.runtime.now_s()
            # A stopping daemon waits only while it sees progress.
            for entry in some:
                host.table.refresh(entry)
            self._group_size = min(self._group_size + len(some), GROUP_MAX)
        for entry, reason in batch.failures():
            _note_failure(host, batch, entry, reason)


async def _replace_sas(host: Host, group: Batch) -> None:
    await _suspend(host, group.where(lambda entry: isinstance(entry.phase, KernelOnly)))
    orphaned = group.where(lambda entry: _has_orphaned_policies(host, entry))
    await host.calls.kernel(orphaned, host.kernel.delete_outbound_policies, lambda e: _own_policies(host, e))
    suspended = list(group)
    final = await host.withdraw(group)
    for entry in suspended:
        _suspended(entry).final.update({each: final[each] for each in sa_ids(entry.state) if each in final})
    imported_by, tried = host.ike_restarts, group.where(bool)
    await host.import_decoys(group)
    await host.write_keys(group, lambda entry: remaining_numbers(entry.state, _suspended(entry).final))
    restored = [entry for entry in group if _progress(entry).restores]
    for entry in group:
        if entry.goal == Serving(stays_blocked=True):
            # The core is already replacing these keys.
            entry.unusable = ()
        # A replaced CHILD_SA only receives, and needs no numbers.
        note_rekeys(host, entry)
        for outbound, inbound in sa_pairs(entry.state):
            # Without the replay window, only a rekey helps.
            if outbound.spi in entry.unusable and inbound in _suspended(entry).final:
                host.answers.append(NumbersSpent(client=entry.client, outbound_spi=outbound.spi))
        entry.phase = Passive(imported_by, _progress(entry))
    resumed = [entry for entry in group.all if isinstance(entry.phase, Passive | KernelOnly)]
    await forward(host, Batch(resumed))
    await host.blocks.set_inbound(Batch(filter(host.blocks.has, resumed)), blocked=False)
    # Their scripts run `down` and `up` next, and a route vanishes with its interface.
    scripted = Batch(entry for entry in restored if host.scopes.has_scripted_interface(entry.state))
    await host.calls.kernel(scripted, host.kernel.guard_departing, lambda entry: client_routes(entry.state))
    host.report_failures("guard-refused", scripted)
    host.report_failures("import-failed", tried)
    await host.calls.ike_items(host.ike.forget_clients, [entry.client for entry, _ in tried.failures()])


async def _suspend(host: Host, group: Batch) -> None:
    """Stop traffic in both directions, and leave out the CHILD_SAs that have ended."""
    await host.blocks.add(group)
    await host.blocks.set_inbound(group, blocked=True)
    # gossipsa's own only CHILD_SA cannot have been replaced.
    sas = await host.calls.read(group.where(lambda e: _progress(e).restores or len(e.state.children) > 1))
    for entry in group:
        state, progress = entry.state, _progress(entry)
        in_use = state.awaiting_delete
        children = [
            it for it in state.children if it.outbound_spi in in_use or not is_replaced(state, it, sas)
        ]
        if progress.restores:
            # The IKE daemon may have deleted a CHILD_SA, or the whole session, before it ended.
            children = [child for child in children if inbound_id(state, child) in sas]
        entry.phase = Suspended(progress, host.runtime.now_s())
        if state.children and not children:
            _give_up(host, group, entry, "the kernel no longer has a usable SA for the client")
        elif len(children) < len(state.children):
            entry.former_sas += sa_ids(state)
            entry.state = replace(state, children=tuple(children))


def _has_orphaned_policies(host: Host, entry: Entry) -> bool:
    """True if a dead IKE daemon's policies are in the way. A record without CHILD_SAs brings no new ones."""
    if not _progress(entry).restores or not entry.state.children:
        return False
    return not any(isinstance(rival.phase, Passive | Active) for rival in host.rivals(entry))


def _own_policies(host: Host, entry: Entry) -> list[OutboundBlock]:
    """Leaves out unique scopes, which the new IKE daemon may have given to another client by now."""
    traffic = host.scopes.traffic(entry.state)
    if why_unblockable(traffic):
        return []
    return [each.block() for each in traffic if not (each.policy and each.policy.scope.is_unique)]


def _note_failure(host: Host, batch: Batch, entry: Entry, reason: str) -> None:
    phase, now_s = entry.phase, host.runtime.now_s()
    is_refused = not isinstance(batch.errors[entry], IkeDaemonUnavailableError)
    if isinstance(phase, Suspended):
        phase.failures += is_refused
        if phase.failures >= FAILURES_MAX or now_s - phase.since_s >= SUSPENDED_MAX_S:
            _give_up(host, batch, entry, reason)
    elif isinstance(phase, KernelOnly) and is_refused:
        if phase.importing.refused_since_s is None:
            # mark: refused-import-retried
            phase.importing.refused_since_s = now_s
            host.report(Report(event="import-failed", client=entry.client, detail=reason))
        limit_s = REFUSED_MAX_S if phase.importing.restores else FIRST_REFUSED_MAX_S
        if now_s - phase.importing.refused_since_s >= limit_s and not phase.importing.is_reported:
            phase.importing.is_reported = True
            _tell_core(host, entry, reason, is_retried=True)


def _give_up(host: Host, batch: Batch, entry: Entry, reason: str) -> None:
    """Remove a client whose SAs are of no use. The core has it taken over again, here or elsewhere."""
    batch.fail(entry, reason)
    _tell_core(host, entry, reason, is_retried=False)
    host.abandon(entry, Unknown())


def _tell_core(host: Host, entry: Entry, reason: str, *, is_retried: bool) -> None:
    client, epoch = entry.client, _progress(entry).restores
    if epoch is None:
        host.answers.append(ClientNotImported(client=client, reason=reason, is_retried=is_retried))
    else:
        host.answers.append(ClientLost(client=client, epoch=epoch, reason=reason, is_retried=is_retried))


def _progress(entry: Entry) -> ImportProgress:
    assert isinstance(entry.phase, KernelOnly | Suspended)
    return entry.phase.importing


def _suspended(entry: Entry) -> Suspended:
    assert isinstance(entry.phase, Suspended)
    return entry.phase
