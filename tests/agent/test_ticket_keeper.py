from ipaddress import ip_address

import msgspec
import pytest

from gossipsa.agent.connection import Connection
from gossipsa.agent.datagram import AgentDatagram
from gossipsa.agent.keeper import Keeper
from gossipsa.agent.ticket_keeper import TicketStatus
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, decode_keepalive
from gossipsa.core.model.ticket_datagrams import (
    BringTicket,
    FetchTicket,
    Issued,
    Outcome,
    Outdated,
    Place,
    Result,
    Resume,
    StandBy,
    channel_key,
    encode_clear,
    is_signed_resume,
    mark_of,
    open_clear,
    open_sealed,
    peek_datagram,
    seal,
)
from gossipsa.identifiers import Endpoint, GatewayName, Secret
from gossipsa.ipsec.security_association import IkeSpis

_S = 1_000_000_000
LOCAL = Endpoint(ip_address("192.168.1.20"), 4500)
FIRST, SECOND, THIRD = (Endpoint(ip_address(f"192.0.2.{number}"), 4500) for number in (1, 2, 3))
MARKS = {each: mark_of(GatewayName(str(each))) for each in (FIRST, SECOND, THIRD)}
WORK = Connection(
    name="work",
    local=LOCAL,
    gateway=FIRST,
    keepalive=PinholeKeepalive(IkeSpis(b"initiate", b"respond!"), 0xC1234567),
)
KEY = channel_key(b"k" * 20, b"")
ISSUED = Issued(
    owner=MARKS[FIRST],
    edition=b"edition1",
    lifetime_s=7_200,
    places=tuple(Place(address=each.address, mark=MARKS[each]) for each in (SECOND, THIRD)),
    ticket=b"ticket",
)


class Laptop:
    """A helper with one connection, and what is said to it."""

    def __init__(self) -> None:
        self.keeper = Keeper(entropy=lambda count: b"e" * count)
        self.now_ns = 0
        self.see(WORK)

    def see(self, *connections: Connection, key: Secret | None = KEY) -> None:
        self.keeper.see(connections)
        for connection in self.keeper.tickets.without_key():
            self.keeper.tickets.take_key(connection, key)

    def sent(self, kind: type, *, after_s: float = 0) -> list[tuple[AgentDatagram, object]]:
        """What of one kind is sent now, each opened."""
        self.now_ns += int(after_s * _S)
        found = []
        for each in self.keeper.take_due(self.now_ns):
            datagram = peek_datagram(each.data)
            if datagram is not None and datagram.kind is kind:
                found.append((each, open_sealed(datagram, key=KEY) or open_clear(datagram)))
        return found

    def hear_issued(self, issued: Issued, *, source: Endpoint = FIRST, key: Secret = KEY) -> bool:
        data = seal(WORK.keepalive, issued, key=key, nonce=bytes(24))
        return self.keeper.hear(source, data, now_ns=self.now_ns)

    def hear_asked(self, gateway: Endpoint, *, mark: bytes | None = None, cookie: bytes = b"c" * 16) -> bool:
        asked = BringTicket(gateway=mark or MARKS[gateway], cookie=cookie)
        return self.keeper.hear(gateway, encode_clear(WORK.keepalive, asked), now_ns=self.now_ns)

    def hear_outcome(self, gateway: Endpoint, result: Result, *, cookie: bytes = b"c" * 16) -> bool:
        outcome = Outcome(cookie=cookie, result=result)
        return self.keeper.hear(gateway, encode_clear(WORK.keepalive, outcome), now_ns=self.now_ns)

    def brings_to(self, *, after_s: float = 0) -> list[Endpoint]:
        return [each.destination for each, _ in self.sent(Resume, after_s=after_s)]

    @property
    def status(self) -> TicketStatus:
        ((_, _, _, ticket),) = self.keeper.outlook()
        return ticket.status


@pytest.fixture
def laptop() -> Laptop:
    """With a ticket."""
    laptop = Laptop()
    ((sent, fetch),) = laptop.sent(FetchTicket)
    assert sent.destination == FIRST
    assert isinstance(fetch, FetchTicket)
    assert laptop.hear_issued(ISSUED)
    assert laptop.status is TicketStatus.KEPT
    return laptop


def test_gateways_of_the_ticket_are_told_whose_client_knocks(laptop: Laptop) -> None:
    said = laptop.sent(StandBy)
    assert {each.destination: message for each, message in said} == dict.fromkeys(
        (SECOND, THIRD), StandBy(owner=MARKS[FIRST])
    )
    assert laptop.sent(StandBy, after_s=19) == []
    assert len(laptop.sent(StandBy, after_s=1)) == 2


def test_ticket_is_fetched_again_with_each_keepalive_and_kept_if_it_is_the_same(laptop: Laptop) -> None:
    assert laptop.sent(FetchTicket, after_s=19) == []
    ((_, fetch),) = laptop.sent(FetchTicket, after_s=1)
    assert isinstance(fetch, FetchTicket)
    assert fetch.edition == ISSUED.edition
    assert laptop.hear_issued(msgspec.structs.replace(ISSUED, ticket=b""))
    assert laptop.status is TicketStatus.KEPT


def test_ticket_is_fetched_when_its_gateway_says_so_and_once_a_second_at_most(laptop: Laptop) -> None:
    hint = seal(WORK.keepalive, Outdated(), key=KEY, nonce=bytes(24))
    laptop.now_ns += 10 * _S
    assert laptop.keeper.hear(FIRST, hint, now_ns=laptop.now_ns)
    assert len(laptop.sent(FetchTicket)) == 1
    laptop.hear_issued(ISSUED)
    laptop.keeper.hear(FIRST, hint, now_ns=laptop.now_ns)
    assert laptop.sent(FetchTicket, after_s=0.9) == []
    assert len(laptop.sent(FetchTicket, after_s=0.1)) == 1


@pytest.mark.parametrize("fault", ["stranger", "other key"])
def test_nobody_else_has_a_ticket_fetched(laptop: Laptop, fault: str) -> None:
    key = channel_key(b"x", b"") if fault == "other key" else KEY
    hint = seal(WORK.keepalive, Outdated(), key=key, nonce=bytes(24))
    assert not laptop.keeper.hear(SECOND if fault == "stranger" else FIRST, hint, now_ns=0)
    assert laptop.sent(FetchTicket, after_s=19) == []


def test_ticket_is_brought_to_who_asks_and_signed_for_it_alone(laptop: Laptop) -> None:
    ((_, fetch),) = laptop.sent(FetchTicket, after_s=60)
    assert isinstance(fetch, FetchTicket)
    assert laptop.hear_asked(THIRD)
    ((sent, resume),) = laptop.sent(Resume)
    assert sent.destination == THIRD
    assert isinstance(resume, Resume)
    assert resume.ticket == ISSUED.ticket
    assert is_signed_resume(resume, gateway=MARKS[THIRD], key=fetch.key)
    assert not is_signed_resume(resume, gateway=MARKS[SECOND], key=fetch.key)
    assert laptop.hear_outcome(THIRD, Result.REDIRECTING)
    assert len(laptop.sent(FetchTicket, after_s=1)) == 1
    assert laptop.status is TicketStatus.BROUGHT


def test_gateway_that_was_suspected_and_answers_is_no_news(laptop: Laptop) -> None:
    laptop.hear_asked(THIRD)
    laptop.sent(Resume)
    laptop.hear_outcome(THIRD, Result.REDIRECTING)
    assert len(laptop.sent(FetchTicket)) == 1
    assert laptop.status is TicketStatus.KEPT
    laptop.hear_issued(msgspec.structs.replace(ISSUED, ticket=b""))
    assert laptop.sent(FetchTicket, after_s=19) == []
    assert laptop.status is TicketStatus.KEPT


@pytest.mark.parametrize("fault", ["no place", "another mark", "no ticket"])
def test_nobody_else_gets_a_ticket(laptop: Laptop, fault: str) -> None:
    if fault == "no ticket":
        laptop = Laptop()
    stranger = Endpoint(ip_address("192.0.2.66"), 4500)
    MARKS.setdefault(stranger, MARKS[SECOND])
    assert not laptop.hear_asked(
        stranger if fault == "no place" else SECOND, mark=MARKS[THIRD] if fault == "another mark" else None
    )
    assert laptop.brings_to() == []


def test_own_gateway_sends_nobody_to_addresses_that_are_no_gateways() -> None:
    laptop = Laptop()
    laptop.sent(FetchTicket)
    places = tuple(
        Place(address=ip_address(text), mark=MARKS[SECOND])
        for text in ("127.0.0.1", "224.0.0.1", "192.0.2.2")
    )
    laptop.hear_issued(msgspec.structs.replace(ISSUED, places=places))
    assert [each.destination for each, _ in laptop.sent(StandBy)] == [SECOND]


def test_one_gateway_is_tried_at_a_time(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    laptop.hear_asked(THIRD)
    assert laptop.brings_to() == [SECOND]
    assert laptop.brings_to(after_s=2.9) == []
    assert laptop.keeper.next_deadline_ns() == 3 * _S
    assert laptop.brings_to(after_s=0.1) == [THIRD]


def test_ticket_that_was_lost_is_brought_again_when_it_is_asked_for_again(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    laptop.hear_asked(THIRD)
    assert laptop.brings_to() == [SECOND]
    laptop.hear_asked(SECOND)
    assert laptop.brings_to(after_s=0.5) == []
    assert laptop.keeper.next_deadline_ns() == _S
    assert laptop.brings_to(after_s=0.5) == [SECOND]


def test_after_a_refusal_the_next_one_is_tried_at_once(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    laptop.hear_asked(THIRD)
    assert laptop.brings_to() == [SECOND]
    assert laptop.hear_outcome(SECOND, Result.UNKNOWN)
    assert laptop.brings_to() == [THIRD]


@pytest.mark.parametrize(("result", "further_tries"), [(Result.UNKNOWN, 1), (Result.UNFIT, 0)])
def test_refusal_is_final_unless_the_ticket_may_have_been_damaged(
    laptop: Laptop, result: Result, further_tries: int
) -> None:
    laptop.hear_asked(SECOND)
    assert laptop.brings_to() == [SECOND]
    for _ in range(further_tries):
        assert laptop.hear_outcome(SECOND, result)
        assert laptop.brings_to(after_s=1) == [SECOND]
    assert laptop.hear_outcome(SECOND, result)
    laptop.hear_asked(SECOND)
    assert laptop.brings_to(after_s=10) == []


def test_busy_gateway_gets_the_same_again(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    ((_, first),) = laptop.sent(Resume)
    assert laptop.hear_outcome(SECOND, Result.BUSY)
    assert laptop.brings_to(after_s=0.9) == []
    ((_, second),) = laptop.sent(Resume, after_s=0.1)
    assert first == second


def test_who_took_the_ticket_has_time_to_call_as_long_as_it_lives(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    laptop.hear_asked(THIRD)
    laptop.sent(Resume)
    for _ in range(4):
        laptop.hear_outcome(SECOND, Result.REDIRECTING)
        assert laptop.brings_to(after_s=4.9) == []
        last = laptop.brings_to(after_s=0.1)
    assert last == [THIRD]


def test_who_took_the_ticket_and_died_is_not_the_last(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    laptop.hear_asked(THIRD)
    laptop.sent(Resume)
    laptop.hear_outcome(SECOND, Result.REDIRECTING)
    assert laptop.brings_to(after_s=5) == [SECOND]
    assert laptop.brings_to(after_s=2.9) == []
    assert laptop.brings_to(after_s=0.1) == [THIRD]


def test_outcome_that_was_not_waited_for_is_nothing(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    laptop.sent(Resume)
    assert not laptop.hear_outcome(THIRD, Result.UNKNOWN)
    assert not laptop.hear_outcome(SECOND, Result.UNKNOWN, cookie=b"d" * 16)


def test_gateway_that_does_not_answer_is_said_to_be_gone(laptop: Laptop) -> None:
    laptop.sent(StandBy)
    assert len(laptop.sent(FetchTicket, after_s=60)) == 1
    for _ in range(2):
        assert len(laptop.sent(FetchTicket, after_s=1)) == 1
    said = laptop.sent(StandBy, after_s=1)
    assert [message for _, message in said] == [StandBy(owner=MARKS[FIRST], insists=True)] * 2


def test_from_another_network_everybody_is_told_at_once(laptop: Laptop) -> None:
    laptop.sent(StandBy)
    elsewhere = Endpoint(ip_address("10.7.7.7"), 4500)
    laptop.see(msgspec.structs.replace(WORK, local=elsewhere))
    due = list(laptop.keeper.take_due(laptop.now_ns))
    assert {each.source for each in due} == {elsewhere}
    kinds = [datagram.kind for each in due if (datagram := peek_datagram(each.data))]
    assert sorted(kind.__name__ for kind in kinds) == ["FetchTicket", "StandBy", "StandBy"]


def test_nothing_that_could_not_be_sent_counts_as_unanswered(laptop: Laptop) -> None:
    laptop.sent(StandBy)
    for _ in range(10):
        for unsent in list(laptop.keeper.take_due(laptop.now_ns)):
            laptop.keeper.retry(unsent, now_ns=laptop.now_ns)
        laptop.now_ns += 60 * _S
    said = [message for _, message in laptop.sent(StandBy)]
    assert said == [StandBy(owner=MARKS[FIRST])] * 2


@pytest.mark.parametrize("change", ["taken over", "rekeyed"])
def test_ticket_is_not_current_after_a_change_of_what_it_names(laptop: Laptop, change: str) -> None:
    keepalive = PinholeKeepalive(IkeSpis(b"anothers", b"newspis!"), 7)
    changed = {"gateway": SECOND} if change == "taken over" else {"keepalive": keepalive}
    laptop.see(msgspec.structs.replace(WORK, **changed))
    assert laptop.status is TicketStatus.NONE
    laptop.hear_asked(THIRD)
    assert laptop.brings_to() == []


def test_fetches_do_not_drift_away_from_the_keepalives(laptop: Laptop) -> None:
    laptop.sent(StandBy)
    for turn in range(1, 10):
        assert laptop.sent(FetchTicket, after_s=19) == []
        laptop.now_ns = turn * 20 * _S
        due = [peek_datagram(each.data) for each in laptop.keeper.take_due(laptop.now_ns)]
        assert [each.kind for each in due if each] == [FetchTicket, StandBy, StandBy]
        laptop.now_ns += _S // 2
        assert laptop.hear_issued(ISSUED)


def move_to_silent_gateway(laptop: Laptop) -> None:
    laptop.see(msgspec.structs.replace(WORK, gateway=SECOND))
    for after_s in (0, 1, 1):
        assert len(laptop.sent(FetchTicket, after_s=after_s)) == 1
        assert not laptop.hear_asked(THIRD)
    ((sent, message),) = laptop.sent(StandBy, after_s=1)
    assert (sent.destination, message.insists) == (THIRD, True)


def test_former_owners_ticket_is_presented_once_the_new_owner_is_silent(laptop: Laptop) -> None:
    move_to_silent_gateway(laptop)
    assert laptop.hear_asked(THIRD)
    assert laptop.brings_to() == [THIRD]


def test_former_owners_ticket_is_withheld_again_when_the_new_owner_answers(laptop: Laptop) -> None:
    move_to_silent_gateway(laptop)
    assert laptop.hear_asked(THIRD)
    none = Issued(owner=MARKS[SECOND], edition=b"", lifetime_s=0, places=(), reason="no keys yet")
    assert laptop.hear_issued(none, source=SECOND)
    assert not laptop.hear_asked(THIRD)
    assert laptop.brings_to() == []


def test_new_owners_ticket_replaces_the_former_owners(laptop: Laptop) -> None:
    move_to_silent_gateway(laptop)
    issued = msgspec.structs.replace(ISSUED, owner=MARKS[SECOND], edition=b"edition2", ticket=b"newer")
    assert laptop.hear_issued(issued, source=SECOND)
    assert laptop.status is TicketStatus.KEPT
    assert laptop.hear_asked(THIRD)
    assert [resume.ticket for _, resume in laptop.sent(Resume)] == [b"newer"]


def test_former_owners_ticket_is_dropped_if_the_new_owner_never_answers(laptop: Laptop) -> None:
    move_to_silent_gateway(laptop)
    assert [len(laptop.sent(StandBy, after_s=20)) for _ in range(9)] == [1] * 7 + [0] * 2
    assert not laptop.hear_asked(THIRD)


def test_ticket_ends_with_its_lifetime(laptop: Laptop) -> None:
    laptop.hear_asked(SECOND)
    assert laptop.brings_to(after_s=7_200) == []
    assert laptop.status is TicketStatus.NONE


@pytest.mark.parametrize("fault", ["stranger", "other key", "unasked"])
def test_tickets_of_others_are_not_taken(fault: str) -> None:
    laptop = Laptop()
    if fault != "unasked":
        laptop.sent(FetchTicket)
    source = SECOND if fault == "stranger" else FIRST
    key = channel_key(b"x", b"") if fault == "other key" else KEY
    assert not laptop.hear_issued(ISSUED, source=source, key=key)
    assert laptop.status is TicketStatus.NONE


def test_without_a_ticket_it_is_asked_for_less_and_less_often() -> None:
    laptop = Laptop()
    none = Issued(owner=MARKS[FIRST], edition=b"", lifetime_s=0, places=(), reason="no keys yet")
    for wait_s in (2, 4, 8, 16, 32, 60, 60):
        assert len(laptop.sent(FetchTicket)) == 1
        assert laptop.hear_issued(none)
        assert laptop.sent(FetchTicket, after_s=wait_s - 1) == []
        laptop.now_ns += _S
    ((_, _, _, ticket),) = laptop.keeper.outlook()
    assert ticket.reason == "no keys yet"


def test_without_a_key_there_are_knocks_alone() -> None:
    laptop = Laptop()
    laptop.see(msgspec.structs.replace(WORK, gateway=SECOND), key=None)
    assert [decode_keepalive(each.data) for each in laptop.keeper.take_due(0)] == [WORK.keepalive]
    # It was rekeyed that moment: the next look may find one.
    assert list(laptop.keeper.tickets.without_key())
