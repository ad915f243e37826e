"""The steps that pass one of the core's requests to the IKE daemon. The core repeats them if necessary."""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress

import trio

from gossipsa.backends.ike_daemon import ActivateIkeSa
from gossipsa.backends.kernel.backend import IkeDatagram, SaId
from gossipsa.backends.reconciler.calls import TIMEOUT_S, Batch
from gossipsa.backends.reconciler.client_parts import inbound_id, sa_pairs
from gossipsa.backends.reconciler.entry import Active, Entry
from gossipsa.backends.reconciler.host import Host
from gossipsa.core.model.effects import (
    ActivateClient,
    Effect,
    ExpectRequest,
    ExpireChild,
    RekeyChild,
    RekeyIkeSa,
)
from gossipsa.errors import GossipsaError, IkeDaemonUnavailableError, KernelError
from gossipsa.ikev2.header import decode_header
from gossipsa.ipsec.security_association import ChildSa

NOT_HELD = "the IKE daemon does not have the client"
REQUESTS_MAX, REQUEST_BYTES_MAX = 8, 8_192
"""The limits on the datagrams kept for one client. One request may have several fragments."""
_REPORTED_S = 0.5
"""The core learns of the IKE daemon's request within this time."""


def effect_of[E: Effect](entry: Entry, kind: type[E]) -> E:
    assert entry.order is not None
    assert isinstance(entry.order.effect, kind)
    return entry.order.effect


async def set_message_ids(host: Host, batch: Batch) -> None:
    def activation(entry: Entry) -> ActivateIkeSa:
        effect = effect_of(entry, ActivateClient)
        message_id, spis = effect.message_id_initiator, effect.state.ike_sa.spis
        return ActivateIkeSa(client=entry.client, message_id_initiator=message_id, ike_sa=spis)

    await host.calls.ike(_held(batch), host.ike.activate_clients, activation)
    for entry, reason in batch.failures():
        entry.fail_order(reason)


async def expect_requests(host: Host, batch: Batch) -> None:
    """Skip a client whose rekey the core cannot know of yet. The client's retransmission repeats the effect.

    charon would forget its request, and delete the IKE_SA when the response arrives.
    """
    known_s = host.runtime.now_s() - _REPORTED_S
    idle = _held(batch).where(lambda entry: entry.rekey_asked_s < known_s)
    await host.calls.ike(idle, host.ike.expect_requests, lambda e: effect_of(e, ExpectRequest))
    host.report_failures("request-unexpected", batch)
    for entry in idle:
        # The client's next retransmission may be a minute away, or this may have been its last.
        assert isinstance(entry.phase, Active)
        expected, kept = effect_of(entry, ExpectRequest).message_id, entry.phase.requests
        due = [each for each in kept if decode_header(each.data).message_id == expected]
        entry.phase = Active(entry.phase.imported_by, redelivered=due.copy())
        await redeliver(host, due)


def keep(requests: list[IkeDatagram], datagram: IkeDatagram) -> bool:
    """Add a request or a fragment of one, and return True, unless it is there already or finds no room."""
    size = sum(len(each.data) for each in (datagram, *requests))
    if datagram in requests or len(requests) >= REQUESTS_MAX or size > REQUEST_BYTES_MAX:
        return False
    requests.append(datagram)
    return True


def keep_last(phase: Active, datagram: IkeDatagram) -> None:
    """Keep an active client's request instead of its earlier ones, in case the IKE daemon ignores it."""
    if datagram in phase.redelivered:
        phase.redelivered.remove(datagram)
        return
    this = datagram.source, decode_header(datagram.data).message_id
    phase.requests[:] = (
        it for it in phase.requests if (it.source, decode_header(it.data).message_id) == this
    )
    keep(phase.requests, datagram)


async def redeliver(host: Host, requests: Iterable[IkeDatagram]) -> None:
    """Give the IKE daemon requests that it has ignored. If that fails, their clients retransmit."""
    if host.paths is not None:
        for request in requests:
            with suppress(KernelError):
                await host.paths.redeliver(request)


async def rekey(host: Host, batch: Batch) -> None:
    """Rekey or end CHILD_SAs by an expiry in the kernel, which is cheap. Ask the IKE daemon for the rest."""
    ike = host.ike

    def ending(entry: Entry) -> list[SaId]:
        effect = effect_of(entry, Effect)
        if not ike.heeds_expiry or not isinstance(effect, ExpireChild):
            return []
        return [sa for pair in sa_pairs(effect.state) if pair[0].spi == effect.outbound_spi for sa in pair]

    def expiring(entry: Entry) -> list[SaId]:
        effect = effect_of(entry, Effect)
        if not ike.heeds_expiry or not isinstance(effect, RekeyChild) or effect.by_deletion:
            return []
        return [inbound_id(effect.state, child) for child in _children(effect)]

    async def ask(entry: Entry) -> None:
        match effect := effect_of(entry, Effect):
            case RekeyChild():
                for child in _children(effect):
                    await (ike.delete_child if effect.by_deletion else ike.rekey_child)(entry.client, child)
            case ExpireChild():
                for child in _children(effect):
                    await ike.delete_child(entry.client, child)
            case RekeyIkeSa():
                await ike.rekey_ike_sa(entry.client)
            case _:
                await ike.rekey_unknown_children(entry.client)

    expired = Batch(filter(expiring, _held(batch)))
    await host.calls.kernel(expired, host.kernel.expire_softly, expiring)
    done = set(expired)
    ended = Batch(filter(ending, batch))
    await host.calls.kernel(ended, host.kernel.expire, ending)
    done.update(ended)
    await ask_each(host, batch.where(lambda entry: entry not in done), ask)
    host.report_failures("rekey-refused", batch)


async def ask_each(host: Host, batch: Batch, ask: Callable[[Entry], Awaitable[None]]) -> None:
    """Make requests that the IKE daemon takes only for one client at a time."""
    entries = list(batch)
    for at, entry in enumerate(entries):
        try:
            with host.runtime.fail_after(TIMEOUT_S):
                await ask(entry)
        except (IkeDaemonUnavailableError, trio.TooSlowError) as error:
            # Each further request would wait just as long.
            for each in entries[at:]:
                batch.fail(each, str(error) or "the IKE daemon did not answer in time")
            return
        except GossipsaError as error:
            batch.fail(entry, error)


def _held(batch: Batch) -> Batch:
    batch.where(lambda entry: not isinstance(entry.phase, Active)).fail_all(NOT_HELD)
    return batch


def _children(effect: RekeyChild | ExpireChild) -> list[ChildSa]:
    return [child for child in effect.state.children if child.outbound_spi == effect.outbound_spi]
