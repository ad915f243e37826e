"""An armed client gets no traffic without its route guard."""

from dataclasses import replace

from gossipsa.core.model.inputs import ArmedForwarded
from tests.backends.reconciler.test_arming import arm_of, forward_of
from tests.backends.reconciler.test_scopes import BRANCH, OFFICE, POLICY_BASED, Sites


async def test_client_whose_guard_is_refused_is_not_sent(bench, autojump_clock) -> None:
    await bench.start(arms=True)
    (refused, state), (guarded, other) = bench.client(1), bench.client(2)
    await bench.do(arm_of(refused, state), arm_of(guarded, other))

    async def refuse_one(_):
        return {refused: "no room for the guard"}

    bench.host.safeguards = replace(bench.host.safeguards, guard_arriving=refuse_one)
    answers = await bench.do(forward_of(refused, guarded))
    assert answers == (ArmedForwarded(forwarded=(guarded,), skipped=(refused,)),)
    assert bench.has_traffic(other)
    assert (len(bench.sad.sas()), len(bench.sad.routes())) == (2, 1)


async def test_sites_network_is_guarded_before_its_sas_exist(bench, autojump_clock) -> None:
    client, state = Sites(bench).add(1, OFFICE, BRANCH, POLICY_BASED)
    await bench.start(arms=True)
    await bench.do(arm_of(client, state))
    guarded = []

    async def note(networks):
        guarded.extend((str(each.to_network()), len(bench.sad.sas())) for each in networks[client])
        return {}

    bench.host.safeguards = replace(bench.host.safeguards, guard_arriving=note)
    assert await bench.do(forward_of(client)) == (ArmedForwarded(forwarded=(client,)),)
    assert guarded == [(BRANCH, 0)]


async def test_site_does_not_replace_the_route_and_guard_of_another(bench, autojump_clock) -> None:
    sites = Sites(bench)
    first, second = (
        sites.add(1, OFFICE, BRANCH, POLICY_BASED),
        sites.add(2, "198.18.0.0/24", BRANCH, POLICY_BASED),
    )
    await bench.start(arms=True)
    await bench.do(arm_of(*first), arm_of(*second))
    answers = await bench.do(forward_of(first[0], second[0]))
    assert answers == (ArmedForwarded(forwarded=first[:1], skipped=second[:1]),)
