"""A gateway that started anew waits for the records of its clients, and asks until it has them."""

from gossipsa.core.model.replication_messages import RequestRecords, ReturnRecords
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.replication.recovery_requester import ASKED_MAX, RecoveryRequester
from gossipsa.identifiers import GatewayName

ME, B, C = GatewayName("a"), GatewayName("b"), GatewayName("c")
SECOND = 10**9
NOTHING = ReturnRecords(records=(), last=True, following=SHARD_COUNT)
FROM_THE_START = RequestRecords()


def make_requester() -> RecoveryRequester:
    return RecoveryRequester(me=ME, now_ns=SECOND)


def test_ends_as_soon_as_everybody_has_answered() -> None:
    requester = make_requester()
    for name in (B, C):
        requester.ask(name, live=2)
    requester.joined()
    assert requester.take_questions(now_ns=SECOND) == ((B, FROM_THE_START), (C, FROM_THE_START))
    requester.hear(B, NOTHING, now_ns=SECOND)
    assert not requester.is_due(now_ns=SECOND + 1)
    requester.hear(C, NOTHING, now_ns=SECOND)
    assert requester.is_due(now_ns=SECOND + 1)


def test_a_lost_question_is_asked_again_and_a_living_gateway_awaited() -> None:
    """Begun without the records, the IKE daemon would be made to rekey every CHILD_SA."""
    requester = make_requester()
    requester.ask(B, live=2)
    requester.ask(C, live=2)
    requester.joined()
    requester.take_questions(now_ns=SECOND)
    requester.hear(C, NOTHING, now_ns=SECOND)
    assert requester.take_questions(now_ns=SECOND + 1) == ()
    assert requester.take_questions(now_ns=2 * SECOND) == ((B, FROM_THE_START),)
    assert not requester.is_due(now_ns=3 * SECOND)
    assert requester.is_due(now_ns=7 * SECOND)


def test_time_in_which_we_stood_still_is_nobody_elses() -> None:
    """As on a host that starts much at once."""
    requester = make_requester()
    requester.stalled(3 * SECOND)
    assert not requester.is_due(now_ns=4 * SECOND), "nobody could join"
    requester.ask(B, live=1)
    requester.joined()
    assert not requester.is_due(now_ns=8 * SECOND)
    assert requester.is_due(now_ns=9 * SECOND)


def test_question_is_repeated_ever_more_rarely() -> None:
    """Its answer may wait with much else at a gateway that has more to do than it can."""
    requester = make_requester()
    requester.joined()
    requester.ask(B, live=1)
    asked_ms = [
        now_ms
        for now_ms in range(0, 7_000, 100)
        if requester.take_questions(now_ns=SECOND + now_ms * 1_000_000)
    ]
    assert asked_ms == [0, 400, 1_200, 2_800, 6_000]


def test_nobody_is_asked_before_it_is_known_how_many_there_are() -> None:
    requester = make_requester()
    requester.ask(B, live=1)
    assert requester.take_questions(now_ns=SECOND) == ()
    assert requester.next_deadline_ns(now_ns=SECOND) == 2_500_000_000
    requester.joined()
    assert requester.take_questions(now_ns=SECOND) == ((B, FROM_THE_START),)


def test_answers_are_not_complete_before_the_mesh_has_named_its_members() -> None:
    """One seed answered, and it has not yet said who else there is."""
    requester = make_requester()
    requester.ask(B, live=2)
    requester.take_questions(now_ns=SECOND)
    requester.hear(B, NOTHING, now_ns=SECOND)
    assert not requester.is_due(now_ns=2 * SECOND)
    requester.joined()
    assert requester.is_due(now_ns=2 * SECOND)


def test_mesh_that_is_never_joined_is_not_awaited_for_long() -> None:
    requester = make_requester()
    assert not requester.is_due(now_ns=2 * SECOND)
    assert requester.is_due(now_ns=3 * SECOND)


def test_gateway_that_is_alone_waits_for_nobody() -> None:
    requester = make_requester()
    requester.joined()
    assert requester.is_due(now_ns=SECOND)


def test_a_gateway_that_failed_is_not_asked_any_more() -> None:
    requester = make_requester()
    requester.ask(B, live=2)
    requester.forget(B)
    assert requester.take_questions(now_ns=SECOND) == ()
    assert requester.is_due(now_ns=3 * SECOND)


def test_end_comes_once() -> None:
    requester = make_requester()
    assert requester.is_due(now_ns=9 * SECOND)
    requester.finish()
    assert not requester.is_due(now_ns=9 * SECOND)
    assert requester.next_deadline_ns(now_ns=9 * SECOND) is None


def test_large_mesh_is_not_asked_and_what_comes_unasked_is_waited_for() -> None:
    requester = make_requester()
    requester.ask(B, live=ASKED_MAX)
    requester.ask(C, live=ASKED_MAX + 1)
    requester.joined()
    assert requester.take_questions(now_ns=SECOND) == ()
    assert not requester.is_due(now_ns=2 * SECOND)
    assert requester.is_due(now_ns=3 * SECOND)


def part(following: int) -> ReturnRecords:
    return ReturnRecords(records=(), last=True, following=following)


def test_next_part_is_asked_for_as_soon_as_one_is_there() -> None:
    requester = make_requester()
    requester.ask(B, live=2)
    requester.joined()
    requester.take_questions(now_ns=SECOND)
    requester.hear(B, part(100), now_ns=SECOND + 1)
    assert requester.take_questions(now_ns=SECOND + 2) == ((B, RequestRecords(shard=100)),)
    # The same part once more, late: nothing goes back.
    requester.hear(B, part(100), now_ns=SECOND + 3)
    assert requester.take_questions(now_ns=SECOND + 4) == ()
    assert not requester.is_due(now_ns=SECOND + 5)
    requester.hear(B, part(SHARD_COUNT), now_ns=SECOND + 6)
    assert requester.is_due(now_ns=SECOND + 7)


def test_parts_that_come_are_waited_for_but_not_for_ever() -> None:
    requester = make_requester()
    requester.ask(B, live=2)
    requester.joined()
    now_ns = SECOND
    for following in range(1, SHARD_COUNT):
        now_ns += 4 * SECOND
        if requester.is_due(now_ns=now_ns):
            break
        requester.hear(B, part(following), now_ns=now_ns)
    assert now_ns > 50 * SECOND
    assert following < SHARD_COUNT - 1


def test_what_comes_unasked_is_no_answer() -> None:
    requester = make_requester()
    requester.ask(B, live=2)
    requester.joined()
    requester.take_questions(now_ns=SECOND)
    requester.hear(B, ReturnRecords(records=(), last=True), now_ns=SECOND + 1)
    assert not requester.is_due(now_ns=SECOND + 2)


def test_in_a_large_mesh_the_sender_of_a_first_part_alone_is_asked_for_the_next_one() -> None:
    requester = make_requester()
    requester.ask(C, live=ASKED_MAX)
    requester.ask(B, live=ASKED_MAX + 1)
    requester.joined()
    requester.hear(B, part(100), now_ns=SECOND)
    # Others join meanwhile.
    requester.ask(C, live=ASKED_MAX + 2)
    assert requester.take_questions(now_ns=SECOND + 1) == ((B, RequestRecords(shard=100)),)
    assert not requester.is_due(now_ns=3 * SECOND)
    requester.hear(B, part(SHARD_COUNT), now_ns=3 * SECOND)
    assert requester.take_questions(now_ns=4 * SECOND) == ()
    assert requester.is_due(now_ns=4 * SECOND)


def test_first_part_that_comes_before_its_question_is_no_detour() -> None:
    """Between half of ASKED_MAX and all of it records are asked for, and returned unasked as well."""
    requester = make_requester()
    requester.ask(B, live=ASKED_MAX)
    requester.hear(B, part(100), now_ns=SECOND)
    assert requester.take_questions(now_ns=SECOND) == ((B, RequestRecords(shard=100)),)


def test_what_is_returned_unasked_long_after_the_start_is_asked_for_to_its_end() -> None:
    """We were taken for dead, and nobody told us."""
    requester = make_requester()
    requester.finish()
    requester.hear(B, part(100), now_ns=90 * SECOND)
    assert requester.take_questions(now_ns=90 * SECOND) == ((B, RequestRecords(shard=100)),)
    requester.hear(B, part(SHARD_COUNT), now_ns=91 * SECOND)
    assert requester.next_deadline_ns(now_ns=91 * SECOND) is None


def _page(following: int) -> ReturnRecords:
    return ReturnRecords(records=(), last=True, following=following)


def _asking_b() -> RecoveryRequester:
    requester = make_requester()
    requester.ask(B, live=1)
    requester.joined()
    requester.take_questions(now_ns=SECOND)
    return requester


def test_response_to_a_repeated_request_does_not_start_the_pages_again() -> None:
    requester = _asking_b()
    for following in (100, SHARD_COUNT, 100):
        requester.hear(B, _page(following), now_ns=SECOND)
    assert requester.take_questions(now_ns=2 * SECOND) == ()


def test_request_after_a_slow_page_is_repeated_later() -> None:
    requester = _asking_b()
    requester.hear(B, _page(100), now_ns=2 * SECOND)
    assert requester.take_questions(now_ns=2 * SECOND) == ((B, RequestRecords(shard=100)),)
    assert requester.take_questions(now_ns=3 * SECOND) == ()
    assert requester.take_questions(now_ns=4 * SECOND) == ((B, RequestRecords(shard=100)),)
