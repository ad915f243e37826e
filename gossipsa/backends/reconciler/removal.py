"""The steps that remove a client without notifying it. They also roll back whatever a failed step has left.

There are two, so that deleting the SAs never waits for the IKE daemon.
"""

from functools import partial

from gossipsa.backends.kernel.backend import ClientRoute, OutboundBlock
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.client_parts import client_routes
from gossipsa.backends.reconciler.entry import Absent, CutOff, Empty, Entry, Step, Unknown
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.traffic import why_unblockable
from gossipsa.core.model.effects import RemoveClient
from gossipsa.errors import ClientNotHeldError


async def cut_off(host: Host, batch: Batch) -> None:
    """Block the clients and delete their SAs, so that their keys are no longer used."""
    too_early = batch.where(host.blocks.awaits_earlier_imports)
    # With a policy but no SA, a packet would leave a larval SA that fails the next import.
    await host.blocks.add(Batch(batch))
    await host.withdraw(batch)
    _note_failures(host, batch, Step.CUT_OFF)
    too_early.fail_all("the IKE daemon may still carry out an import of an earlier instance")
    for entry in batch.all:
        entry.phase = CutOff(is_final=entry not in batch.errors)


async def clear(host: Host, batch: Batch) -> None:
    """Delete the IKE_SAs, routes and policies, with guards against clear text. Then lift the blocks."""
    kernel, calls, entries = host.kernel, host.calls, batch.all
    own = {entry for entry in entries if host.safeguards.is_own(entry.state)}
    if own:
        await host.safeguards.guard_own()
    await host.safeguards.guard_departing(batch.states())
    before, after, asked = Batch(entries), Batch(entries), Batch(entries)
    await calls.kernel(before.where(own.__contains__), partial(kernel.guard_departing, lasting=True), _routes)
    await calls.kernel(before.where(lambda entry: entry not in own), kernel.guard_departing, _routes)

    await calls.ike(asked, host.ike.forget_clients, lambda entry: entry.client)
    orphaned = batch.where(lambda entry: isinstance(asked.errors.get(entry), ClientNotHeldError))
    # An IKE daemon may have carried out an import after the cut-off, and then died.
    await host.withdraw(orphaned.where(lambda entry: entry.history.has_unconfirmed_import))
    await host.routes.delete(batch)
    orphaned = await _delete_own_policies(host, orphaned)
    await calls.kernel(orphaned, kernel.delete_unused_policies, partial(_unshared_traffic, host), retry=True)
    await calls.kernel(orphaned, kernel.delete_ike_routes, partial(_unshared_traffic, host))
    for entry, error in asked.errors.items():
        if not isinstance(error, ClientNotHeldError):
            entry.history.has_unconfirmed_import = True
            batch.fail(entry, error)

    await calls.kernel(after, kernel.guard_departed, _routes)
    after.errors.update(before.errors)
    host.report_failures("guard-refused", after, once_for=Step.CLEAR)
    unblocked = Batch(entry for entry in entries if entry.phase == CutOff(is_final=True))
    await host.blocks.remove(unblocked)
    batch.errors.update(unblocked.errors)
    _note_failures(host, batch, Step.CLEAR)
    for entry in entries:
        entry.has_stale_routes, entry.sent = False, None
        if entry.phase == CutOff(is_final=False):
            entry.phase = Unknown()
        elif entry not in batch.errors:
            entry.phase = Empty()
            host.scopes.forget(entry.state)


async def _delete_own_policies(host: Host, batch: Batch) -> Batch:
    """Delete the policies that only gossipsa has had. Return the clients that need a listing of all."""
    if host.paths is None:
        return batch
    known = Batch(
        entry
        for entry in batch
        if entry.sent is not None and not entry.history.has_unconfirmed_import
        if len(_unshared_traffic(host, entry)) == len(host.scopes.traffic(entry.state))
    )
    await host.calls.kernel(known, host.paths.delete_policies, lambda entry: [entry.sent])
    done = set(known)
    return batch.where(lambda entry: entry not in done)


def _routes(entry: Entry) -> tuple[ClientRoute, ...]:
    return client_routes(entry.state)


def _unshared_traffic(host: Host, entry: Entry) -> list[OutboundBlock]:
    """Return the traffic that no served or arriving client has too. The kernel has the last word on that."""
    traffic = host.scopes.traffic(entry.state)
    return [
        each.block()
        for each in (() if why_unblockable(traffic) else traffic)
        if host.served.user_of(each, besides=entry.client) is None
        and all(isinstance(entry.goal, Absent) for entry in host.blocks.entries_for(each))
    ]


def _note_failures(host: Host, batch: Batch, step: Step) -> None:
    unasked = Batch(batch.all)
    for entry, reason in batch.failures():
        if entry.order is not None and isinstance(entry.order.effect, RemoveClient):
            entry.fail_order(reason)
        else:
            unasked.fail(entry, reason)
    host.report_failures("undo-incomplete", unasked, once_for=step)
