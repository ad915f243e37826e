"""Turns the core's effects into goals, and their outcomes into answers. No IO.

A client's effects are taken in order. Each is answered once its goal is reached or a step has failed. The
goal outlasts the answer, so the loop retries a failed step until another effect sets another goal.
"""

from gossipsa.backends.kernel.backend import IkeDatagram
from gossipsa.backends.reconciler.client_parts import sa_ids
from gossipsa.backends.reconciler.entry import (
    Absent,
    Active,
    Empty,
    Entry,
    Forwarding,
    ImportProgress,
    KernelOnly,
    Order,
    Passive,
    Serving,
    Staged,
    Step,
    Suspended,
    Unknown,
)
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.lingering import set_state
from gossipsa.backends.reconciler.repair import note_rekeys
from gossipsa.core.model import effects, inputs
from gossipsa.core.model.effects import BlockClient, DiscardKey, Effect, ExpireChild
from gossipsa.core.model.ike_daemon import NOT_INSTALLED
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ChildSa, ClientState


class Adopted(Effect, frozen=True):
    """Adoption has found a client of an earlier instance."""

    client: ClientId
    state: ClientState
    phase: Active | KernelOnly | Unknown
    unusable: tuple[int, ...] = ()


class Changed(Effect, frozen=True):
    """A served client has rekeyed or roamed."""

    client: ClientId
    state: ClientState


ClientEffect = (
    effects.InstallClient
    | effects.ActivateClient
    | effects.UnblockClient
    | effects.RemoveClient
    | effects.RestoreClient
    | effects.RouteClient
    | effects.MoveNumbers
    | effects.CloseWindow
    | effects.ExpectRequest
    | effects.RekeyChild
    | effects.RekeyIkeSa
    | effects.RekeyUnknownChildren
    | ExpireChild
    | BlockClient
    | DiscardKey
    | Adopted
    | Changed
)


def accept(host: Host, entry: Entry, effect: Effect) -> None:
    """Make an effect the client's current order."""
    order = entry.order = Order(effect)
    match effect:
        case effects.InstallClient():
            _start_over(host, entry, effect.state, Empty() if entry.phase == Empty() else Unknown())
            entry.goal = Staged(effect.numbers, effect.is_beside, effect.imports_first)
            if effect.is_beside:
                host.served.take(entry.client, entry.state)
        case effects.ActivateClient():
            _activate(host, entry, order, effect)
        case effects.RemoveClient():
            _start_over(host, entry, effect.state, Unknown())
        case effects.RouteClient(present=False):
            # The IKE daemon has deleted its own SAs, or keeps them under another client ID.
            is_gone = isinstance(entry.phase, Active | Empty)
            _start_over(host, entry, effect.state, Empty() if is_gone else Unknown())
            entry.has_stale_routes = True
        case effects.RouteClient():
            if entry.phase == Empty():
                entry.goal, entry.phase = Serving(), Active()
            if isinstance(entry.goal, Serving):
                _follow(host, entry, effect.state)
                host.routes.want(entry, effect.generation, has_moved=False)
                entry.retries.pop(Step.FORWARD, None)
        case effects.UnblockClient():
            _follow(host, entry, effect.state)
            host.blocks.claim_inherited(entry)
            entry.retries.pop(Step.FORWARD, None)
            if isinstance(entry.goal, Serving):
                entry.goal = Serving()
                host.blocks.join_others(entry)
        case BlockClient() if isinstance(entry.goal, Serving):
            entry.goal, order.request = Serving(stays_blocked=True), Step.BLOCK
        case DiscardKey() if not isinstance(entry.goal, Absent):
            _discard(entry, effect.decoy)
            order.request = Step.BLOCK
        case effects.RestoreClient():
            _restore(host, entry, effect)
        case effects.MoveNumbers(numbers=numbers) if isinstance(entry.goal, Serving):
            _follow(host, entry, effect.state)
            entry.moves = (
                *(each for each in entry.moves if each.outbound_spi != numbers.outbound_spi),
                numbers,
            )
            entry.retries.pop(Step.RENUMBER, None)
        case effects.CloseWindow():
            order.request = Step.CLOSE_WINDOW
        case effects.ExpectRequest() if isinstance(entry.phase, KernelOnly) and not effect.is_repeated:
            # Part of the import, so that the IKE daemon accepts the request that is kept for it.
            ike_sa = entry.state.ike_sa
            entry.state = entry.state.with_message_ids(
                initiator=ike_sa.message_id_initiator,
                responder=max(effect.message_id, ike_sa.message_id_responder),
            )
        case effects.ExpectRequest():
            order.request = Step.EXPECT_REQUEST
        case effects.RekeyChild() | effects.RekeyIkeSa() | effects.RekeyUnknownChildren() | ExpireChild():
            order.request = Step.REKEY
        case Changed():
            _follow(host, entry, effect.state)
        # Records can arrive late, when this instance is already installing or removing the client.
        case Adopted() if entry.phase in (Empty(), Active()):
            _adopt(host, entry, effect)


def answer(host: Host, entry: Entry, order: Order) -> inputs.Input | None:
    """Return what the core is told about a finished effect."""
    client, effect = entry.client, order.effect
    match effect:
        case effects.InstallClient() | effects.ActivateClient() | effects.RemoveClient() if order.failure:
            is_install = isinstance(effect, effects.InstallClient)
            return inputs.ClientFailed(
                client=client,
                epoch=effect.epoch,
                reason=order.failure,
                counters=order.counters,
                has_spent_numbers=is_install and entry.history.has_spent_range,
            )
        case effects.InstallClient():
            return inputs.ClientInstalled(client=client, epoch=effect.epoch)
        case effects.ActivateClient():
            is_kernel_only = isinstance(entry.phase, KernelOnly)
            return inputs.ClientActivated(client=client, epoch=effect.epoch, is_kernel_only=is_kernel_only)
        case effects.RemoveClient():
            return inputs.ClientRemoved(client=client, epoch=effect.epoch, counters=order.counters)
        case effects.RestoreClient() if order.failure:
            return inputs.ClientLost(client=client, epoch=effect.epoch, reason=order.failure)
        case effects.RouteClient() if host.routes.generation_of(client) > effect.generation:
            return inputs.RouteInherited(client=client, generation=host.routes.generation_of(client))
    return None


def _start_over(host: Host, entry: Entry, state: ClientState, phase: Empty | Unknown) -> None:
    if not isinstance(entry.phase, Empty | Active):
        entry.former_sas = tuple(dict.fromkeys((*entry.former_sas, *sa_ids(entry.state))))
    set_state(entry, state)
    host.abandon(entry, phase)


def _activate(host: Host, entry: Entry, order: Order, effect: effects.ActivateClient) -> None:
    if isinstance(entry.goal, Forwarding):
        # Message IDs and next hops are those of the time of arming.
        expected = effect.state.ike_sa.message_id_responder
        entry.state = entry.state.with_message_ids(initiator=effect.message_id_initiator, responder=expected)
    if isinstance(entry.goal, Staged | Forwarding):
        host.served.take(entry.client, entry.state)
        host.routes.want(entry, effect.epoch.counter + effect.route_offset, has_moved=True)
        entry.goal = Serving(effect.stays_blocked)
        entry.retries.clear()
        if isinstance(entry.phase, Passive) and entry.phase.imported_by != host.ike_restarts:
            entry.phase = KernelOnly(ImportProgress(restores=effect.epoch))
        if effect.request and isinstance(phase := entry.phase, KernelOnly | Passive):
            ike_sa = effect.state.ike_sa
            keeper = phase.importing if isinstance(phase, KernelOnly) else phase.importing or phase
            keeper.requests.append(IkeDatagram(ike_sa.remote, ike_sa.local, effect.request))
    elif isinstance(entry.goal, Absent):
        entry.fail_order(NOT_INSTALLED)
    else:
        order.request = Step.SET_MESSAGE_ID
    if not isinstance(entry.phase, Active):
        expected = entry.state.ike_sa.message_id_responder
        entry.state = entry.state.with_message_ids(initiator=effect.message_id_initiator, responder=expected)


def _discard(entry: Entry, child: ChildSa) -> None:
    entry.history.note_expired(child)
    if isinstance(entry.goal, Serving):
        entry.goal = Serving(stays_blocked=True)
    if isinstance(entry.phase, KernelOnly):
        # That keeps the block, and hastens the import.
        entry.unusable = (*entry.unusable, child.outbound_spi)


def _restore(host: Host, entry: Entry, effect: effects.RestoreClient) -> None:
    match entry.goal, entry.phase:
        case Absent(), _:
            entry.fail_order(NOT_INSTALLED)
        case _, KernelOnly(importing) | Suspended(importing):
            importing.restores = importing.restores and effect.epoch
            importing.refused_since_s = None
        case _, Passive(imported_by) | Active(imported_by) if imported_by == host.ike_restarts:
            pass
        case _:
            set_state(entry, effect.state)
            entry.phase = KernelOnly(ImportProgress(restores=effect.epoch))


def _follow(host: Host, entry: Entry, state: ClientState) -> None:
    """Take the core's newer state of a client. It can have changed only in the IKE daemon."""
    if isinstance(entry.phase, Active):
        set_state(entry, state)
        host.served.take(entry.client, state)
        # The traffic of a client that was found without a record is known only after its rekey.
        host.blocks.claim_inherited(entry)
        note_rekeys(host, entry)
        if host.routes.is_outdated(entry):
            entry.has_stale_routes = True
            entry.retries.pop(Step.FORWARD, None)


def _adopt(host: Host, entry: Entry, found: Adopted) -> None:
    if isinstance(found.phase, Unknown):
        _start_over(host, entry, found.state, found.phase)
    elif entry.phase == Empty():
        entry.state, entry.goal, entry.phase = found.state, Serving(), found.phase
        entry.unusable = found.unusable
        host.served.take(entry.client, entry.state)
    host.blocks.claim_inherited(entry)
