"""An armed client gets no traffic without its route guard."""

from dataclasses import replace

from gossipsa.core.model.inputs import ArmedForwarded
from tests.backends.reconciler.test_arming import arm_of, forward_of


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
