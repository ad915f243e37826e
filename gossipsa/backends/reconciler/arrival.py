"""The steps of a takeover: install the SAs under a block, let traffic flow, and activate the IKE_SA."""

import errno
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from gossipsa.backends.ike_daemon import ActivateIkeSa
from gossipsa.backends.kernel.buffers import Blueprint, Buffers, UndoneError
from gossipsa.backends.kernel.data_paths import NotInstalledError
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.client_parts import client_networks, client_routes
from gossipsa.backends.reconciler.entry import (
    Absent,
    Active,
    Empty,
    Entry,
    ImportProgress,
    KernelOnly,
    Passive,
    Staged,
    Step,
    Unknown,
)
from gossipsa.backends.reconciler.host import Host, as_import
from gossipsa.backends.reconciler.obstacles import Needs, needs_of, why_in_use, why_unfit
from gossipsa.backends.reconciler.plan import may_unblock
from gossipsa.backends.reconciler.requests import redeliver
from gossipsa.core.model.effects import Report
from gossipsa.core.model.inputs import ClientImported, ClientLeftPassive, ClientRestored, NumbersSpent
from gossipsa.errors import KernelError

_NOT_ENCODED = NotInstalledError("the client's SAs cannot be encoded", errno=errno.EINVAL)


async def install(host: Host, batch: Batch) -> None:
    """Block the clients, and put their SAs into the kernel. A client that fails is removed again."""
    needs = {entry: needs_of(host, entry.client, entry.state) for entry in batch}
    if any(why_unfit(host, each) for each in needs.values()):
        # The file or the interface may be newer than the last look.
        with suppress(KernelError):
            await host.refresh_scopes()
        needs = {entry: needs_of(host, entry.client, entry.state) for entry in batch}
    for entry in batch:
        batch.fail(entry, _lacks_numbers(entry) or why_unfit(host, needs[entry]))
    _refuse_in_use(host, batch, needs)
    # Before the SAs: with them, the kernel decrypts and forwards the clients' packets.
    unguarded = await host.safeguards.guard_arriving({e.client: client_networks(e.state) for e in batch})
    for entry in batch:
        batch.fail(entry, unguarded.get(entry.client))
    await host.blocks.add(
        batch,
        {each.client: each.traffic for each in needs.values()},
        may_interrupt=lambda entry: why_in_use(host, needs[entry]) is None,
    )
    # The block spares the traffic of served clients, and the peer can reconnect here at any time.
    _refuse_in_use(host, batch, needs)

    direct = batch.where(lambda entry: _may_bypass_ike_daemon(host, entry))
    occupied = batch.where(lambda entry: isinstance(entry.phase, Unknown) or host.leftovers.of(entry.state))
    touched = set(batch)
    for entry in touched:
        entry.phase = Unknown()
    await host.withdraw(occupied)
    if host.paths is not None and not host.has_few_arrivals:
        await _install_directly(host, host.paths, direct)
    await _import(host, batch.where(lambda entry: isinstance(entry.phase, Unknown)))
    _refuse_in_use(host, batch, needs)
    await host.blocks.yield_to_served(batch.where(lambda entry: not _goal(entry).is_beside))
    for entry, reason in batch.failures():
        entry.fail_order(reason)
        if isinstance(batch.errors[entry], UndoneError):
            host.abandon(entry, Empty())
        else:
            host.abandon(entry, Unknown() if entry in touched else entry.phase)


async def forward(host: Host, batch: Batch) -> None:
    """Update the routes, then lift the block. Without its route, a packet might match no SA."""
    await host.safeguards.flows_written([entry.client for entry in batch if host.blocks.has(entry)])
    routed = Batch(entry for entry in batch if entry.has_stale_routes)
    await host.routes.add(routed.where(lambda entry: not isinstance(entry.goal, Absent)))
    await host.routes.delete(routed.where(lambda entry: isinstance(entry.goal, Absent)))
    for entry in routed:
        entry.has_stale_routes = False
    await _report_refused_routes(host, routed)
    # A refused route stops traffic only if it would otherwise bypass the SAs' interface.
    unrouted = batch.where(lambda e: e.has_stale_routes and host.blocks.has(e) and e.goal != Absent())
    await _check_interfaces(host, unrouted)
    unblocked = batch.where(lambda entry: may_unblock(entry, host.blocks))
    await host.blocks.remove(unblocked)
    host.report_failures("unblock-refused", unblocked, once_for=Step.FORWARD)
    for entry, reason in unblocked.failures():
        entry.fail_order(reason)
    batch.errors.update(routed.errors)


async def activate(host: Host, batch: Batch) -> None:
    """Let the IKE daemon answer the clients, and pass it the requests that it has missed.

    The core repeats a failed activation, because only it knows whether the message ID is still right.
    """
    asked = Batch(batch)
    await host.calls.ike(asked, host.ike.activate_clients, _activation)
    missed = []
    for entry in batch:
        assert isinstance(entry.phase, Passive)
        client, importing, error = entry.client, entry.phase.importing, asked.errors.get(entry)
        requests = (importing or entry.phase).requests if error is None else []
        missed += requests
        entry.phase = Active(entry.phase.imported_by, requests)
        if importing is None:
            if error is not None:
                entry.fail_order(str(error))
            continue
        if importing.restores is not None:
            host.answers.append(ClientRestored(client=client, epoch=importing.restores))
        elif error is None:
            host.answers.append(ClientImported(client=client))
        if error is not None:
            host.report(Report(event="activation-failed", client=client, detail=str(error)))
            host.answers.append(ClientLeftPassive(client=client))
    await redeliver(host, missed)


def _activation(entry: Entry) -> ActivateIkeSa:
    ike_sa = entry.state.ike_sa
    return ActivateIkeSa(
        client=entry.client, message_id_initiator=ike_sa.message_id_initiator, ike_sa=ike_sa.spis
    )


def _goal(entry: Entry) -> Staged:
    assert isinstance(entry.goal, Staged)
    return entry.goal


def _lacks_numbers(entry: Entry) -> str | None:
    offered = {each.outbound_spi for each in _goal(entry).numbers if each.sent <= each.packet_limit}
    for child in entry.state.children:
        if child.outbound_spi not in offered:
            return f"no sequence numbers are available for SPI {child.outbound_spi:08x}"
    return None


def _refuse_in_use(host: Host, batch: Batch, needs: Mapping[Entry, Needs]) -> None:
    for entry in batch:
        if not _goal(entry).is_beside:
            batch.fail(entry, why_in_use(host, needs[entry]))


async def _check_interfaces(host: Host, batch: Batch) -> None:
    """Where the configuration names no interface, only the SAs show whether the client needs one."""
    unknown = batch.where(lambda entry: not host.scopes.scoped_sas(entry.state))
    await host.calls.kernel(unknown, host.kernel.check_routes, lambda entry: client_routes(entry.state))


def _may_bypass_ike_daemon(host: Host, entry: Entry) -> bool:
    """False if the client shares its policies, needs a rekey first, or may be known to the IKE daemon."""
    goal, history = _goal(entry), entry.history
    if goal.imports_first:
        return False
    if isinstance(entry.phase, Unknown) or history.has_unconfirmed_import or goal.is_beside:
        return False
    return all(map(history.can_send, goal.numbers)) and not host.blocks.awaits_earlier_imports(entry)


async def _install_directly(host: Host, paths: Buffers[Any], batch: Batch) -> None:
    """An import costs the IKE daemon milliseconds. Installing the same SAs directly costs microseconds."""
    settings = {entry: host.scopes.settings_of(entry.state) for entry in batch}
    batch = batch.where(lambda entry: paths.covers(entry.state, settings[entry]))
    # A client that the IKE daemon would refuse later must fail now, so that another standby takes it.
    await host.calls.ike(batch, host.ike.check_clients, as_import)
    blueprints = [Blueprint(e.history.take(e.state, _goal(e).numbers), settings[e]) for e in batch]
    buffers = dict(zip(batch, await paths.encode(blueprints), strict=True))
    batch.where(lambda entry: buffers[entry] is None).fail_all(_NOT_ENCODED)
    await host.calls.kernel(batch, paths.send, lambda entry: [buffers[entry]])
    for entry in batch.all:
        if entry not in batch.errors:
            entry.phase = KernelOnly(ImportProgress(sent=buffers[entry]))
        elif isinstance(batch.errors[entry], NotInstalledError):
            entry.history.note_unsent()
            del batch.errors[entry]


async def _import(host: Host, batch: Batch) -> None:
    imported_by = host.ike_restarts
    await host.import_decoys(batch)
    await _check_interfaces(host, batch)
    await host.write_keys(batch, lambda entry: _goal(entry).numbers)
    for entry in batch:
        entry.phase = Passive(imported_by)
        # The core itself replaces the keys for which it has offered no numbers.
        offered = {each.outbound_spi for each in _goal(entry).numbers if each.sent < each.packet_limit}
        entry.unusable = tuple(spi for spi in entry.unusable if spi in offered)
        # A reinstallation has the same range, which is spent if the IKE daemon has moved or deleted the SA.
        host.answers += (NumbersSpent(client=entry.client, outbound_spi=spi) for spi in entry.unusable)


async def _report_refused_routes(host: Host, routed: Batch) -> None:
    """A refusal is expected if the route's SAs are gone: a rekeyed CHILD_SA outlives its outbound SA."""
    active = Batch(entry for entry in routed.errors if isinstance(entry.phase, Active))
    present = (await host.calls.read(active)).keys()
    refused = Batch(routed.all)
    refused.errors.update(routed.errors)
    for entry in active:
        if any(route.carriers and present.isdisjoint(route.carriers) for route in client_routes(entry.state)):
            del refused.errors[entry]
    host.report_failures("route-refused", refused, once_for=Step.FORWARD)
