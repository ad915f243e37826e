"""Takes over what an earlier instance left on the host, and removes what belongs to no client."""

from collections.abc import Callable
from contextlib import suppress

import trio

from gossipsa.backends.ike_daemon import ImportClient
from gossipsa.backends.kernel.backend import Answer, SaId
from gossipsa.backends.reconciler.calls import TIMEOUT_S
from gossipsa.backends.reconciler.client_parts import (
    Sas,
    children_in,
    counters_in,
    outbound_id,
    sa_ids,
    sa_pairs,
)
from gossipsa.backends.reconciler.entry import Active, ImportProgress, KernelOnly, Unknown
from gossipsa.backends.reconciler.host import Host
from gossipsa.backends.reconciler.leftovers import Leftovers
from gossipsa.backends.reconciler.orders import Adopted
from gossipsa.backends.reconciler.packet_limits import has_safe_limit
from gossipsa.backends.reconciler.traffic import Traffic
from gossipsa.core.model.effects import AdoptClients, Report
from gossipsa.core.model.inputs import ClientsAdopted
from gossipsa.errors import IkeDaemonError, KernelError
from gossipsa.ipsec.security_association import ClientState

RECORDS_WAIT_S = 10.0
"""How long an inherited block waits for a record, whose client would be adopted or removed with guards."""
_ADOPTED_AT_ONCE = 256
"""About 10 ms of work."""
_LISTED_WITHIN_S = 0.01
"""Time per client for the IKE daemon's listing, 50 times the usual. After a timeout, all count as absent."""
_LISTING_TIMEOUT_S = 120.0
_RETRY_S = 0.25


async def survey(host: Host) -> bool:
    """List the blocks, routes and SAs of an earlier instance. No step is safe before that.

    Returns:
        True if the kernel is known to have nothing of any client.
    """
    calls, delay_s = host.calls, _RETRY_S
    while True:
        try:
            await host.refresh_scopes()
            plain = {Traffic(*pair) for pair in await calls.in_time(host.kernel.blocked_traffic())}
            host.blocks.inherited = plain | await host.scopes.inherited_blocks()
            host.routes.inherited = dict(await calls.in_time(host.kernel.route_generations()))
            if host.paths is None:
                return False
            policies, sas = await calls.in_time(host.paths.own_traffic()), await calls.sas()
            host.leftovers = Leftovers(host.scopes, sas.values(), policies)
        except KernelError as error:
            host.report(Report(event="adoption-failed", detail=f"cannot list the kernel's state: {error}"))
            await host.runtime.sleep(delay_s)
            delay_s = min(2 * delay_s, TIMEOUT_S)
        else:
            return not (sas or policies or host.blocks.inherited or host.routes.inherited)


async def adopt(
    host: Host, effect: AdoptClients, submit: Callable[[Adopted], object]
) -> list[ClientsAdopted]:
    """Find out which of these clients the IKE daemon or the kernel still serves, and give them entries."""
    states = dict(effect.clients)
    try:
        await host.scopes.learn(states.values() if host.blocks.inherited else ())
        blocked = {client for client, state in states.items() if host.blocks.inherited_by(state)}
        sas = await host.calls.sas()
        asked = [
            ImportClient(
                client=c,
                state=state,
                carries_traffic=c not in blocked and _has_limits(state, sas),
                has_daemons_sas=bool(children_in(sas, state)) and not _has_limits(state, sas),
            )
            for c, state in states.items()
        ]
        with host.runtime.fail_after(TIMEOUT_S + len(states) * _LISTED_WITHIN_S):
            # The IKE daemon decides, not the kernel: rekeys may have replaced every SA in the record.
            held = set(await host.ike.adopt_clients(asked))
        doubtful = [client for client in states if client in held and client in blocked]
        latest = await host.calls.sas([sa_id for client in doubtful for sa_id in sa_ids(states[client])])
        keyed = held.difference(effect.without_keys)
        decoys = await _find_decoys(host, [state for c, state in states.items() if c in keyed], sas)
    except (KernelError, IkeDaemonError, trio.TooSlowError) as error:
        host.report(
            Report(event="adoption-failed", detail=str(error) or "the IKE daemon did not answer in time")
        )
        return [ClientsAdopted(clients=(), absent=tuple(states), counters=())]

    # An interrupted import has left decoys, or an older version's real keys. Its IKE_SA need not be passive:
    # charon may have activated it together with its segment.
    for client in doubtful:
        if _counts_from_zero(states[client], latest):
            held.remove(client)
            submit(Adopted(client=client, state=states[client], phase=Unknown()))
    # A blocked client may never have answered. A record from a ticket lacks the keys for an import.
    unfit = blocked.union(effect.without_keys, effect.inherited)
    answers = []
    for start in range(0, max(1, len(states)), _ADOPTED_AT_ONCE):
        await host.runtime.checkpoint()
        part, kept = effect.clients[start : start + _ADOPTED_AT_ONCE], {}
        for client, state in part:
            if client in held or (client not in unfit and _claim_leftovers(host, state, sas)):
                kept[client] = state
                phase = Active() if client in held else KernelOnly(ImportProgress())
                unusable = tuple(pair[0].spi for pair in sa_pairs(state) if not decoys.isdisjoint(pair))
                submit(Adopted(client=client, state=state, phase=phase, unusable=unusable))
        absent = tuple(client for client, _ in part if client not in kept)
        counters = tuple(each for state in kept.values() for each in counters_in(sas, state))
        kernel_only = tuple(client for client in kept if client not in held)
        answers.append(ClientsAdopted(tuple(kept), absent, counters, kernel_only))
    return answers


async def lift_inherited_blocks(host: Host, *, replan: Callable[[], None]) -> None:
    """After adoption, let clients lift their inherited blocks, and later remove those without a client."""
    blocks, runtime = host.blocks, host.runtime
    while blocks.inherited and not blocks.may_lift_inherited:
        try:
            with runtime.fail_after(_LISTING_TIMEOUT_S):
                await host.ike.discard_unknown_imports()
        except IkeDaemonError, trio.TooSlowError:
            await runtime.sleep(_RETRY_S)
        else:
            blocks.may_lift_inherited = True
            replan()
    at_zero: list[SaId] | None = None
    while blocks.inherited:
        await runtime.sleep(RECORDS_WAIT_S)
        try:
            # No record says which SAs these blocks guard, so wait for every SA at zero to be used or deleted.
            at_zero = [sa.id for sa in (await host.calls.sas(at_zero)).values() if sa.sent == sa.packets == 0]
        except KernelError:
            continue
        # A blocked SA of gossipsa's own may belong to a client that has never answered.
        if not at_zero and await _delete_leftovers(host):
            await blocks.remove_unclaimed()


async def _delete_leftovers(host: Host) -> bool:
    """Return True if all are gone. No client can claim them meanwhile."""
    leftovers, host.leftovers = host.leftovers, Leftovers(host.scopes)
    ids = tuple(leftovers.ids)
    answers = await host.calls.kernel_items(host.kernel.delete_sas, ids, retry=True)
    leftovers.forget(sa_id for sa_id, refusal in zip(ids, answers, strict=True) if refusal is None)
    if leftovers.ids:
        host.leftovers = leftovers
    return not leftovers.ids


async def delete_unclaimed(host: Host) -> None:
    """Delete the routes, SAs and policies of an earlier instance's clients that are gone."""
    kernel, calls = host.kernel, host.calls
    try:
        answers: list[Answer] = []
        # A stale route does less harm than a missing one.
        with suppress(IkeDaemonError):
            answers = await host.routes.delete_unused(host.ike.networks_behind)
        if host.paths is not None:
            policies = await calls.in_time(host.paths.own_traffic())
            await _delete_leftovers(host)
            blocked = host.blocks.networks()
            unused = [
                each.block()
                for each in dict.fromkeys(Traffic(policy.remote, policy.local) for policy in policies)
                if each.as_listed() not in blocked and host.served.user_of(each, besides=None) is None
            ]
            await calls.kernel_items(kernel.delete_unused_policies, unused, retry=True)
    except KernelError as error:
        answers = [error]
    if None in answers:
        host.report(Report(event="unused-routes-deleted", count=answers.count(None)))
    for refusal in filter(None, answers):
        host.report(Report(event="route-refused", detail=str(refusal)))


async def _find_decoys(host: Host, states: list[ClientState], sas: Sas) -> set[SaId]:
    """Comparing keys is slow, so skip the clients whose SAs have all received a packet."""
    decoys: set[SaId] = set()
    for start in range(0, len(states), _ADOPTED_AT_ONCE):
        await host.runtime.checkpoint()
        decoys |= await host.calls.decoys(
            state
            for state in states[start : start + _ADOPTED_AT_ONCE]
            if all(ike_sa.is_sk_d_known for ike_sa in state.ike_sas)
            and not all(counters.received for counters in counters_in(sas, state))
        )
    return decoys


def _claim_leftovers(host: Host, state: ClientState, sas: Sas) -> bool:
    ids = sa_ids(state)
    is_whole = bool(ids) and all(sa_id in host.leftovers.ids and sa_id in sas for sa_id in ids)
    if is_whole:
        host.leftovers.forget(ids)
    return is_whole


def _has_limits(state: ClientState, sas: Sas) -> bool:
    """False for the SAs of an import that the IKE daemon carried out after gossipsa had given up."""
    children = children_in(sas, state)
    return bool(children) and all(has_safe_limit(sas[outbound_id(state, child)]) for child in children)


def _counts_from_zero(state: ClientState, sas: Sas) -> bool:
    outbound = (sas.get(outbound_id(state, child)) for child in state.children)
    return any(sa is not None and sa.sent == sa.packets == 0 for sa in outbound)
