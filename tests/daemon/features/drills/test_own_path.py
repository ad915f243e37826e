"""A neighbour's drill counts only for the gateway that has asked for it."""

from types import SimpleNamespace

from msgspec.structs import replace

from gossipsa.daemon.features.drills.exchange import INVALID
from gossipsa.daemon.features.drills.messages import Results
from gossipsa.daemon.features.drills.own_path import drill_own_path
from tests.daemon.features.drills.test_schedule import DROPPED, SETTINGS, UNANSWERED, WORKS


async def played(*answers):
    left = iter(answers)

    async def ask(*_, **__):
        return next(left)

    return await drill_own_path(SimpleNamespace(ask=ask), [], SETTINGS, own="b", player="a", is_obsolete=bool)


async def test_player_cannot_accuse_a_third_gateway():
    results = (replace(DROPPED, dropped_by="c"), UNANSWERED, replace(WORKS, standby="c"))
    assert await played(Results(results=results)) == [
        replace(each, owner="b") for each in (DROPPED, UNANSWERED)
    ]


async def test_refusal_is_no_success():
    assert [each.outcome for each in await played(INVALID)] == ["not-checked"]
