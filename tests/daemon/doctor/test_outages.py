"""What a gateway remembers of takeovers, and who counts the clients that nobody serves."""

from gossipsa.core.inspection.outages import COURSES_MAX, TAKEOVERS_MAX, TakeoverHistory
from gossipsa.core.model.effects import Report
from gossipsa.identifiers import ClientId, GatewayName

SECOND = 1_000_000_000
HERE, DEAD = GatewayName("here"), GatewayName("dead")


def note(
    takeovers: TakeoverHistory, event: str, at_s: float, *, client=None, takeover="dead-1", gateway=DEAD
):
    named = None if client is None else ClientId(client.to_bytes(16, "big"))
    report = Report(event=event, gateway=gateway, client=named)
    takeovers.note(report, takeover=takeover, now_ns=int(at_s * SECOND))


def test_course_of_each_client_is_told():
    takeovers = TakeoverHistory(HERE)
    note(takeovers, "gateway-suspected", 1)
    assert takeovers.accounts(now_ns=2 * SECOND) == (), "it may live"
    note(takeovers, "gateway-failed", 2)
    note(takeovers, "redirect-sent", 3, client=1)
    note(takeovers, "redirect-sent", 3, client=2)
    note(takeovers, "client-activated", 4, client=1)
    note(takeovers, "client-silent", 5, client=2)
    note(takeovers, "redirect-sent", 6, client=2)
    note(takeovers, "client-gone", 6, client=3, takeover="")
    (account,) = takeovers.accounts(now_ns=10 * SECOND)
    assert (account.takeover, account.gateway, account.own) == ("dead-1", DEAD, HERE)
    assert [(moment.event, moment.ago_s) for moment in account.moments] == [
        ("gateway-suspected", 9.0),
        ("gateway-failed", 8.0),
    ]
    assert [(each.called_s, each.served_s, each.held_s) for each in account.clients] == [
        (7.0, 6.0, None),
        (7.0, None, 5.0),
    ]


def test_memory_is_bounded_and_suspicions_go_first():
    takeovers = TakeoverHistory(HERE)
    note(takeovers, "gateway-failed", 0)
    for number in range(COURSES_MAX + 5):
        note(takeovers, "redirect-sent", 1, client=number)
    for number in range(3 * TAKEOVERS_MAX):
        note(takeovers, "gateway-suspected", 2, takeover=f"other-{number}", gateway=GatewayName("other"))
    (account,) = takeovers.accounts(now_ns=0)
    assert (len(account.clients), account.untold) == (COURSES_MAX, 5)
    for number in range(3 * TAKEOVERS_MAX):
        note(takeovers, "gateway-failed", 2, takeover=f"another-{number}", gateway=GatewayName("another"))
    told = takeovers.accounts(now_ns=0)
    assert [account.takeover for account in told][-1] == f"another-{3 * TAKEOVERS_MAX - 1}"
    assert len(told) == TAKEOVERS_MAX
