"""The page's results of planned moves."""

from gossipsa.cli.web.moves import Moves
from gossipsa.status import Happening


def test_planned_moves_are_summed_up_and_admit_missed_events():
    moves = Moves()
    for time, own, number, takeover in (
        (1, "b", 1, ""),
        (2, "c", 1, ""),
        (3, "c", 2, ""),
        (4, "c", 3, "a-1"),
        (60, "b", 9, ""),
    ):
        moves.note(
            time,
            Happening(
                number=number, ago_s=0, event="client-activated", own=own, gateway="a", takeover=takeover
            ),
        )
    assert [each.text for each in moves.results()] == [
        "3 clients moved from a without reconnecting (2 to c, 1 to b)",
        "At least 1 client moved from a without reconnecting (1 to b)",
    ]
