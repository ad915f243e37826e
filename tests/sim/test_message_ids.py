"""A client ahead of or behind its IKE daemon ends in sync, even if gossipsa dies during the repair."""

from collections.abc import Callable

import pytest

from gossipsa.core.failover.message_ids import used_message_ids
from gossipsa.core.failover.message_ids.used_message_ids import UsedMessageIds
from gossipsa.core.failover.repair.repairs import Repairs
from gossipsa.core.failover.state.client_context import MessageIds
from sim.campaigns.standard import prepare_schedule
from sim.checkers.ike_answers import QuestionsAreAnswered
from sim.engine.virtual_clock import MILLISECOND_NS, SECOND_NS
from sim.faults.schedule import parse_schedule
from sim.judge.fates import Fate
from sim.mutations.mutation import patched
from sim.scenarios.scenario import with_fates

pytestmark = pytest.mark.usefixtures("standby")

_KNOWN = 200
_STEPS: dict[str, Callable[[MessageIds, int, int], bool]] = {
    "searching": lambda ids, daemon, client: ids.rounds > 1,
    "skip requested": lambda ids, daemon, client: ids.skipping is not None,
    "skip applied": lambda ids, daemon, client: daemon > _KNOWN + 1,
    "skip confirmed": lambda ids, daemon, client: ids.passed > _KNOWN,
    "client found": lambda ids, daemon, client: ids.is_certain,
    "gap filled": lambda ids, daemon, client: daemon == client,
}
"""By the repair's state, the IKE daemon's next message ID, and the one that the client expects."""


def _fate(ahead: int, *, setup: str = "", killed_at: str | None = None, loses_record: bool = False) -> str:
    """Restore a client with the wrong message ID, and rekey it. Returns its fate, or a failed checker."""
    run = prepare_schedule(parse_schedule(f"g2 c1; {setup}0 steps 3000 +9000; 500 charon g1 +100"), 1)
    cluster, watched = run.stage.cluster, []
    # This checker allows less time than a leap waits. The client's fate shows whether requests are answered.
    run.checkers = tuple(each for each in run.checkers if not isinstance(each, QuestionsAreAnswered))
    cluster.watchers[:] = [each for each in cluster.watchers if not isinstance(each, QuestionsAreAnswered)]
    run.advance(400 * MILLISECOND_NS)
    host, client = cluster.hosts["g1"], cluster.clients["c1"].session
    (known,) = host.ike_daemon
    known.session.activate(_KNOWN)
    host.client_changed(known)
    client.expect(_KNOWN + ahead, is_repeated=False)

    def review(repair: UsedMessageIds, context, *, now_ns: int, real=UsedMessageIds.review) -> bool:
        watched.append(context.window)
        return real(repair, context, now_ns=now_ns)

    with patched(UsedMessageIds, "review", review):
        run.advance(2 * SECOND_NS)
        (known,) = host.ike_daemon
        known.session.rekey_child(known.state.children[0].outbound_spi)
        if ahead > 0:
            # The gateway that used the IDs has answered the client too.
            client.activate(client.state.ike_sa.message_id_initiator + 2)
            client.check_peer()
        run.advance(3 * SECOND_NS)
    if killed_at is not None:
        ids, is_reached = watched[-1], _STEPS[killed_at]
        while not is_reached(
            ids, known.state.ike_sa.message_id_initiator, client.state.ike_sa.message_id_responder
        ):
            assert cluster.clock.now_ns < 30 * SECOND_NS, "the repair never reached this step"
            cluster.run_for(MILLISECOND_NS // 5)
        for each in cluster.hosts.values() if loses_record else (host,):
            each.kill_process()
            cluster.clock.after(SECOND_NS // 5, each.start_process)
    outcome = with_fates(run.finish())
    return outcome.violation.checker if outcome.violation else outcome.fates["c1"]


@pytest.mark.parametrize(
    ("ahead", "setup"),
    [
        (-100, ""),
        (-1, ""),
        (50, ""),
        (-20, "0 service lan; "),
        (2, "0 service lan; "),
        (2, "0 quirk c1 no-cookie; "),
    ],
)
def test_client_at_any_distance_ends_in_sync(ahead: int, setup: str) -> None:
    assert _fate(ahead, setup=setup) == Fate.SERVED


@pytest.mark.parametrize("loses_record", [False, pytest.param(True, marks=pytest.mark.long)])
@pytest.mark.parametrize(("ahead", "step"), [*((4, step) for step in _STEPS), (-40, "client found")])
def test_next_instance_completes_the_repair(ahead: int, step: str, loses_record: bool) -> None:
    assert _fate(ahead, killed_at=step, loses_record=loses_record) == Fate.SERVED


@pytest.mark.parametrize(
    ("owner", "name", "bug", "ahead"),
    [
        (UsedMessageIds, "leap", lambda *_, **__: None, 2),
        (UsedMessageIds, "_fill", lambda *_: None, -1),
        (used_message_ids, "_candidates", lambda ids: [ids.passed - 1], -9),
        (used_message_ids, "_candidates", lambda ids: [ids.passed - 1, ids.passed], -1),
    ],
    ids=["no leap", "no fill", "no search", "fills the IKE daemon's ID"],
)
def test_planted_bug_is_found(owner: object, name: str, bug: object, ahead: int) -> None:
    with patched(owner, name, bug), patched(Repairs, "start", lambda *_, **__: ""):
        assert _fate(ahead) in (Fate.UNANSWERED, Fate.NO_TRAFFIC, "NoDismissal")
