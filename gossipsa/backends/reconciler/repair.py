"""The steps for CHILD_SAs that carry no traffic, because an SA is gone, has no numbers or a wrong address.

Nothing shows how far a missing SA had counted, so the repair is a rekey. It is only requested from
the IKE daemon, which refuses it for a session that an operator or the client has ended.
"""

from collections.abc import Container, Iterable
from contextlib import suppress

import trio

from gossipsa.backends.kernel.backend import KernelSa, SaId
from gossipsa.backends.reconciler.calls import TIMEOUT_S, Batch
from gossipsa.backends.reconciler.client_parts import Sas, children_in, outbound_id, sa_ids
from gossipsa.backends.reconciler.entry import Entry, Step
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.plan import REKEYS_MAX
from gossipsa.backends.reconciler.requests import ask_each
from gossipsa.core.model.effects import Report
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.rekey_support import refuses_child_rekeys
from gossipsa.ipsec.security_association import ChildSa, ClientState

GRACE_S = 0.3
"""The IKE daemon deletes SAs itself, and reports why within this time."""
_POSTPONEMENTS_MAX = 7
"""An inspection waits about half a minute for the core to follow the IKE daemon."""
UNREPAIRED = (
    "a CHILD_SA has no usable SA in the kernel, and no rekey has replaced it; see charon's log, or end the "
    "session with `swanctl --terminate` so that the client reconnects"
)


async def inspect(host: Host, batch: Batch) -> None:
    """Find the CHILD_SAs that have lost an SA. Those that a rekey has replaced leave the record."""
    for entry in batch:
        entry.is_suspect = False
    sas = await host.calls.read(batch)
    for entry in batch:
        for child in entry.state.children:
            if is_replaced(entry.state, child, sas):
                host.ike.forget_child(entry.client, child)
    spis = {sa_id.spi for sa_id in sas}
    damaged = batch.where(lambda entry: set(_lost(entry.state, spis)) - set(entry.unusable))
    # The next question may take a listing of all clients, which a busy gateway cannot afford for each rekey.
    _postpone_outdated(host, damaged)
    expired = await _expired(host, damaged)
    damaged = damaged.where(lambda entry: entry.client not in expired)
    _postpone_outdated(host, damaged)
    if damaged:
        try:
            # The IKE daemon may have moved an SA to an address that it has not reported yet.
            sas = await host.calls.sas()
            spis = {sa_id.spi for sa_id in sas} - {sa_id.spi for sa_id in misaddressed(host, sas.values())}
        except KernelError as error:
            damaged.fail_all(error)
    for entry in damaged:
        entry.unusable = tuple(dict.fromkeys((*entry.unusable, *_lost(entry.state, spis))))
    for entry in batch.errors:
        entry.is_suspect = True


def misaddressed(host: Host, sas: Iterable[KernelSa]) -> list[SaId]:
    """Return the clients' inbound SAs that the IKE daemon has created at the address of an activation.

    Their CHILD_SAs send to that address, where there is no client.
    """
    borrowed = host.ike.borrowed_addresses()
    found = ((sa, host.table.by_sa.get(sa.id)) for sa in sas if not sa.sent and sa.source in borrowed)
    return [
        sa.id
        for sa, entry in found
        if entry and sa.source not in (entry.state.ike_sa.remote.address, entry.state.ike_sa.local.address)
    ]


async def _expired(host: Host, batch: Batch) -> Container[ClientId]:
    """Return the clients whose CHILD_SA the IKE daemon is deleting, as it does after the hard lifetime.

    That lasts until a silent client has timed out. The next sweep looks at the others' SAs again.
    """
    if batch:
        with suppress(IkeDaemonError, trio.TooSlowError), host.runtime.fail_after(TIMEOUT_S):
            return await host.ike.deleting_children([entry.client for entry in batch])
    return ()


async def replace_keys(host: Host, batch: Batch) -> None:
    """Request the rekeys. The step counts as failed, and so is repeated, until `note_rekeys` sees them."""

    async def ask(entry: Entry) -> None:
        replace = host.ike.rekey_child
        if refuses_child_rekeys(entry.state.ike_sa):
            if host.blocks.has(entry) and not entry.failures(Step.REPLACE_KEYS):
                # The core may still send a fresh range, which spares the client the deletion.
                return
            replace = host.ike.delete_child
        for child in entry.state.children:
            # mark: unusable-child-rekeyed
            if child.outbound_spi in entry.unusable:
                entry.rekey_asked_s = host.runtime.now_s()
                await replace(entry.client, child)

    hopeless = batch.where(lambda entry: entry.failures(Step.REPLACE_KEYS) == REKEYS_MAX)
    hopeless.fail_all(UNREPAIRED)
    host.report_failures("repair-failed", hopeless)
    await ask_each(host, batch, ask)
    host.report_failures("rekey-refused", batch, once_for=Step.REPLACE_KEYS)
    batch.fail_all(UNREPAIRED)


def note_rekeys(host: Host, entry: Entry) -> None:
    """Forget the unusable CHILD_SAs that are gone or have a successor."""
    state, unusable = entry.state, entry.unusable
    if not unusable or not state.children:
        return
    waiting = {
        child.outbound_spi
        for child in state.children
        if all(each.outbound_spi in unusable for each in _successors(state, child))
    }
    note_usable(host, entry, set(unusable) - waiting)


def note_usable(host: Host, entry: Entry, outbound_spis: Container[int]) -> None:
    entry.unusable = tuple(spi for spi in entry.unusable if spi not in outbound_spis)
    if not entry.unusable and entry.retries.pop(Step.REPLACE_KEYS, None) is not None:
        detail = "a CHILD_SA had no usable SA in the kernel, and has got new keys or sequence numbers"
        host.report(Report(event="host-repaired", client=entry.client, detail=detail))


def is_replaced(state: ClientState, child: ChildSa, sas: Sas) -> bool:
    """True after a completed rekey. charon keeps the old inbound SA for some seconds, for late packets."""
    return outbound_id(state, child) not in sas and any(
        successor in children_in(sas, state) for successor in _successors(state, child)
    )


def _postpone_outdated(host: Host, batch: Batch) -> None:
    """A busy core passes on the IKE daemon's report of a rekey or a new address late."""
    batch.where(lambda entry: _is_outdated(host, entry)).fail_all("the IKE daemon has newer SAs")


def _is_outdated(host: Host, entry: Entry) -> bool:
    if entry.failures(Step.INSPECT) >= _POSTPONEMENTS_MAX:
        return False
    state = host.ike.state_of(entry.client)
    return state is not None and sa_ids(state) != sa_ids(entry.state)


def _traffic(child: ChildSa) -> object:
    return child.name, child.local_selectors, child.remote_selectors


def _successors(state: ClientState, child: ChildSa) -> list[ChildSa]:
    later = state.children[state.children.index(child) + 1 :]
    return [each for each in later if _traffic(each) == _traffic(child)]


def _lost(state: ClientState, spis: Container[int]) -> list[int]:
    """During a rekey, either CHILD_SA may lack an SA. Return the newest of those of which none is whole."""
    whole = {_traffic(c) for c in state.children if c.inbound_spi in spis and c.outbound_spi in spis}
    return [*{_traffic(c): c.outbound_spi for c in state.children if _traffic(c) not in whole}.values()]
