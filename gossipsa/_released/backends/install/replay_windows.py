"""Marks sequence numbers as received in inbound SAs that are in use, or that are installed again.

The kernel's replay window can only be written as a whole, so a packet that arrives between reading and
writing is forgotten and could be replayed. The SA is therefore read again afterwards. If packets arrived, the
write is repeated with every number that they can have had, once the SA is idle. If it never is, the forgotten
numbers soon fall behind the window.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping, Sequence

from gossipsa.backends.install.backends import Backends, Reasons
from gossipsa.backends.kernel.backend import KernelSa, SaId, SetNumbers
from gossipsa.core.model.effects import OutboundNumbers
from gossipsa.errors import KernelError
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import SaCounters

_GIVE_UP_S = 2.0
_PAUSE_S = 0.005
_WORD_BITS = 32
_DELETED_KEPT_S = 600.0
"""Far longer than an installation waits in the queue."""


class DeletedWindows:
    """Remembers what deleted SAs had received, so that they reject it as soon as they are installed again.

    The core can request an installation before it has the result of the removal, for example when a client
    answers a redirect from a new address. The window in that request is then outdated.
    """

    def __init__(self) -> None:
        self._deleted: OrderedDict[ClientId, tuple[float, tuple[SaCounters, ...]]] = OrderedDict()

    def note(self, client: ClientId, counters: tuple[SaCounters, ...], *, now_s: float) -> None:
        """Save the final counters of a client's SAs, and forget expired ones."""
        while self._deleted and now_s - next(iter(self._deleted.values()))[0] > _DELETED_KEPT_S:
            self._deleted.popitem(last=False)
        if counters:
            self._deleted[client] = (now_s, counters)
            self._deleted.move_to_end(client)

    def window_for(self, client: ClientId, inbound: SaId, requested: OutboundNumbers) -> SetNumbers:
        """Return the requested replay window, extended by what the deleted SA had received."""
        received, bitmap = requested.received, requested.window_bitmap
        _, deleted = self._deleted.get(client, (0.0, ()))
        for last in deleted:
            is_same_sa = (last.outbound_spi, last.inbound_spi) == (requested.outbound_spi, inbound.spi)
            if is_same_sa and (last.received, last.window_bitmap) != (received, bitmap):
                # Without a bitmap, every number up to `received` counts as seen.
                received, bitmap = max(received, last.received), ()
        return SetNumbers(id=inbound, received=received, window_bitmap=bitmap or None)


async def close_windows(backends: Backends, changes: Mapping[ClientId, Sequence[SetNumbers]]) -> Reasons:
    """Mark numbers as received, without forgetting packets that arrive meanwhile.

    Args:
        changes: for each client, with `received` set and `sent` unset.

    Returns:
        The reason for each client that failed.
    """
    clients = {change.id: client for client, of_client in changes.items() for change in of_client}
    waiting = {change.id: change for of_client in changes.values() for change in of_client}
    last: dict[SaId, KernelSa] = {}
    reasons: Reasons = {}
    give_up_s = backends.runtime.now_s() + _GIVE_UP_S
    try:
        while True:
            before = await backends.kernel_sas_of(tuple(waiting))
            waiting = {sa_id: change for sa_id, change in waiting.items() if not _lies_behind(change, before)}
            quiet = [sa_id for sa_id in waiting if not _has_received(sa_id, last, before)]
            due: dict[ClientId, list[SetNumbers]] = {}
            for sa_id in quiet:
                due.setdefault(clients[sa_id], []).append(waiting[sa_id])
            reasons |= await backends.for_clients(backends.kernel.set_numbers, due)
            last = before | await backends.kernel_sas_of(quiet)
            for sa_id in quiet:
                change = waiting.pop(sa_id)
                if clients[sa_id] not in reasons and _has_received(sa_id, before, last):
                    waiting[sa_id] = _all_until_now(change, before[sa_id], last[sa_id])
            if not waiting:
                return reasons
            if backends.runtime.now_s() > give_up_s:
                return reasons | {
                    clients[sa_id]: "cannot close the replay window, because packets kept arriving"
                    for sa_id in waiting
                }
            await backends.runtime.sleep(_PAUSE_S)
    except KernelError as error:
        return reasons | {clients[sa_id]: str(error) for sa_id in waiting}


def _lies_behind(change: SetNumbers, sas: Mapping[SaId, KernelSa]) -> bool:
    """Tell whether all these numbers are already behind the SA's window."""
    sa = sas.get(change.id)
    assert change.received is not None
    return sa is not None and sa.received >= change.received + len(sa.window_bitmap) * _WORD_BITS


def _has_received(sa_id: SaId, before: Mapping[SaId, KernelSa], after: Mapping[SaId, KernelSa]) -> bool:
    """Tell whether an SA received packets between two readings."""
    return sa_id in before and sa_id in after and after[sa_id].packets != before[sa_id].packets


def _all_until_now(change: SetNumbers, before: KernelSa, after: KernelSa) -> SetNumbers:
    assert change.received is not None
    highest = max(before.received, change.received) + after.packets - before.packets
    return SetNumbers(id=after.id, received=max(after.received, highest))
