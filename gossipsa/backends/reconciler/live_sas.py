"""Changes to SAs that are in use: another range of numbers, a creator's packet limit, the replay window."""

import errno
from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from gossipsa.backends.kernel.backend import Answer, KernelSa, SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.sa_keys import KeyedSa, keyed_sas
from gossipsa.backends.reconciler.arrival import forward
from gossipsa.backends.reconciler.calls import Batch
from gossipsa.backends.reconciler.client_parts import Sas, inbound_id, sa_pairs
from gossipsa.backends.reconciler.entry import Entry, Step, Suspended
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.packet_limits import creator_limit, lane_limit, needs_limit
from gossipsa.backends.reconciler.repair import note_usable
from gossipsa.backends.reconciler.requests import effect_of
from gossipsa.core.model.effects import CloseWindow, DiscardKey, Effect, Report
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState

_GIVE_UP_S = 2.0
_PAUSE_S = 0.005
_WORD_BITS = 32


async def renumber(host: Host, batch: Batch) -> None:
    """Move outbound SAs to their new ranges, each with one message that has both the number and the limit.

    A retry is safe, because it needs the real SA: one that is still below the range has used none of it.
    """
    sas = await host.calls.read(batch)
    try:
        for sa_id in await host.calls.decoys(entry.state for entry in batch):
            sas.pop(sa_id, None)
    except KernelError as error:
        batch.fail_all(error)
    limits: dict[Entry, list[SetPacketLimit]] = {entry: [] for entry in batch}
    jumps: dict[Entry, list[SetNumbers]] = {entry: [] for entry in batch}
    raised: dict[Entry, list[SetPacketLimit]] = {entry: [] for entry in batch}
    for entry in batch:
        outbound = {sa_id.spi: sas.get(sa_id) for sa_id, _ in sa_pairs(entry.state)}
        for move in entry.moves:
            sa = outbound.get(move.outbound_spi)
            if sa is None or max(sa.sent, move.sent) >= move.packet_limit:
                problem = "has already passed the end of its sequence number range"
                detail = f"SA {move.outbound_spi:08x} {problem if sa else 'is not in the kernel'}"
                host.report(Report(event="move-refused", client=entry.client, detail=detail))
                entry.is_suspect = True
            elif sa.sent < move.sent:
                limits[entry].append(lane_limit(sa.id, sent=move.sent, last=move.packet_limit))
                jumps[entry].append(SetNumbers(id=sa.id, sent=move.sent))
            else:
                raised[entry].append(lane_limit(sa.id, sent=sa.sent, last=move.packet_limit))
    await host.calls.kernel(batch, host.kernel.set_packet_limits, raised.__getitem__)
    jumping = batch.where(jumps.__getitem__)
    await host.blocks.add(jumping)
    await host.calls.kernel(
        jumping, host.kernel.replace_sas, lambda e: keyed_sas(e.state, limits[e], jumps[e])
    )
    for entry in batch:
        # An SA without numbers needs no jump if the new range follows its old one.
        moved = {each.id.spi for each in jumps[entry]} | {each.id.spi for each in raised[entry]}
        note_usable(
            host, entry, [out.spi for out, back in sa_pairs(entry.state) if out.spi in moved and back in sas]
        )
    await forward(host, Batch(jumping.all))
    for entry in batch:
        entry.moves = ()
    host.report_failures("move-refused", batch, once_for=Step.RENUMBER)


async def block(host: Host, batch: Batch) -> None:
    """Stop the traffic to clients whose keys must not be used any more, and that from expired keys."""

    async def replace_present(sas: Sequence[KeyedSa]) -> tuple[Answer, ...]:
        answers = await host.kernel.replace_sas(sas)
        return tuple(None if each and each.errno == errno.ESRCH else each for each in answers)

    def decoys(entry: Entry) -> list[KeyedSa]:
        if not isinstance(effect := effect_of(entry, Effect), DiscardKey):
            return []
        state = replace(effect.state, children=(effect.decoy,))
        return keyed_sas(state, (), [SetNumbers(id=inbound_id(state, effect.decoy))])

    await host.blocks.add(batch)
    await host.calls.kernel(batch, replace_present, decoys, retry=True)
    host.report_failures("repair-failed", batch)


class CreatorLimits:
    """Limits the SAs that this gateway negotiated, once their numbers are nearing the lanes."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._is_limited: dict[SaId, bool] = {}
        """False for an SA whose limit was refused, which is reported only once."""

    async def limit_creators(self, clients: Mapping[ClientId, ClientState], sas: Sas) -> None:
        host, near = self._host, {sa_id for sa_id, sa in sas.items() if needs_limit(sa)}
        known = self._is_limited = {each: self._is_limited[each] for each in near & self._is_limited.keys()}
        if not (near := {sa_id for sa_id in near if not known.get(sa_id)}):
            return
        due = {sa_id: c for c, state in clients.items() for sa_id, _ in sa_pairs(state) if sa_id in near}
        limits = [creator_limit(sas[sa_id]) for sa_id in due]
        answers = await host.calls.kernel_items(host.kernel.set_packet_limits, limits, retry=False)
        for (sa_id, client), error in zip(due.items(), answers, strict=True):
            if error is not None and sa_id not in known:
                host.report(Report(event="fence-refused", client=client, detail=str(error)))
            known[sa_id] = error is None


async def close_windows(host: Host, batch: Batch) -> None:
    """Mark the packets that another gateway has received as received here, so they cannot be replayed."""
    owners: dict[SaId, Entry] = {}
    changes: dict[SaId, SetNumbers] = {}
    for entry in batch:
        effect = effect_of(entry, CloseWindow)
        pairs = {pair[1].spi: pair for pair in sa_pairs(effect.state)}
        for seen in effect.counters:
            if (pair := pairs.get(seen.inbound_spi)) is None or not seen.received:
                continue
            if isinstance(entry.phase, Suspended):
                entry.history.note_received(pair, seen.received, seen.window_bitmap)
            else:
                owners[pair[1]], bitmap = entry, seen.window_bitmap or None
                changes[pair[1]] = SetNumbers(id=pair[1], received=seen.received, window_bitmap=bitmap)
    try:
        for sa_id, reason in (await _write_windows(host, changes)).items():
            batch.fail(owners[sa_id], reason)
    except KernelError as error:
        batch.fail_all(error)
    host.report_failures("window-open", batch)


async def _write_windows(host: Host, waiting: dict[SaId, SetNumbers]) -> dict[SaId, str]:
    """Return the reason for each SA that failed. Raises KernelError.

    A replay window can only be written as a whole, so a packet that arrives between reading and writing is
    forgotten. If packets arrived, the write is therefore repeated with as many further numbers, once the SA
    is idle. If it never is, or a packet was lost just then, a forgotten number can be replayed until it falls
    behind the window.
    """
    calls, give_up_s = host.calls, host.runtime.now_s() + _GIVE_UP_S
    last: dict[SaId, KernelSa] = {}
    reasons: dict[SaId, str] = {}
    while True:
        before = await calls.sas(tuple(waiting))
        waiting = {sa_id: change for sa_id, change in waiting.items() if not _lies_behind(change, before)}
        due = [waiting.pop(sa_id) for sa_id in tuple(waiting) if not _arrivals(sa_id, last, before)]
        answers = await calls.kernel_items(host.kernel.set_numbers, due, retry=False)
        last = before | await calls.sas([change.id for change in due])
        for change, error in zip(due, answers, strict=True):
            sa_id = change.id
            if error is not None:
                reasons[sa_id] = str(error)
            elif count := _arrivals(sa_id, before, last):
                highest = max(before[sa_id].received, change.received or 0) + count
                waiting[sa_id] = SetNumbers(id=sa_id, received=max(last[sa_id].received, highest))
        if not waiting or host.runtime.now_s() > give_up_s:
            busy = "cannot close the replay window, because packets kept arriving"
            return reasons | dict.fromkeys(waiting, busy)
        await host.runtime.sleep(_PAUSE_S)


def _lies_behind(change: SetNumbers, sas: Sas) -> bool:
    """True if the SA already rejects all that the change names. That is usual after a planned move."""
    if (sa := sas.get(change.id)) is None:
        return False
    if (sa.received, sa.window_bitmap) == (change.received, change.window_bitmap):
        return True
    return sa.received >= (change.received or 0) + len(sa.window_bitmap) * _WORD_BITS


def _arrivals(sa_id: SaId, before: Sas, after: Sas) -> int:
    return after[sa_id].packets - before[sa_id].packets if sa_id in before and sa_id in after else 0
