"""What a gateway that dies while it is cut off leaves behind, so that its next boot can tell."""

import pytest

from gossipsa.core.failover.takeover.redirected_owners import RedirectedOwners
from gossipsa.core.model.effects import RememberCalledOwners
from gossipsa.core.model.failover_messages import ReportRedirects
from gossipsa.core.model.outbox import Outbox
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName

ALPHA = GatewayInstance(GatewayName("alpha"), BootId(bytes(16)))
BRAVO = GatewayInstance(GatewayName("bravo"), BootId(bytes(16)))

ANEW = GatewayInstance(ALPHA.gateway, BootId(bytes([1]) * 16))


class Boot:
    """One boot of a gateway."""

    def __init__(self, *earlier: GatewayInstance) -> None:
        self.outbox = Outbox()
        self.called = RedirectedOwners(outbox=self.outbox, earlier=earlier)

    def kept(self) -> list[tuple[GatewayInstance, ...]]:
        """What went to disk, in order."""
        return [effect.owners for effect in self.outbox.effects if isinstance(effect, RememberCalledOwners)]


def test_owner_is_kept_once_until_it_has_heard_of_all_its_clients() -> None:
    """Of those that have come it hears when there are copies, and we may die before."""
    boot = Boot()
    for owner in (ALPHA, BRAVO, ALPHA):
        boot.called.add(owner)
    boot.called.gateway_alive(ALPHA.gateway, now_ns=0)
    boot.called.hear(ALPHA, now_ns=3 * 10**9)
    assert boot.kept() == [(ALPHA,), (ALPHA, BRAVO)]
    boot.called.hear(BRAVO, now_ns=20 * 10**9)
    assert boot.kept() == [(ALPHA,), (ALPHA, BRAVO), (BRAVO,)]


def test_owner_that_falls_silent_again_while_it_is_told_is_kept() -> None:
    boot = Boot()
    boot.called.add(ALPHA)
    boot.called.gateway_alive(ALPHA.gateway, now_ns=0)
    boot.called.add(ALPHA)
    boot.called.hear(BRAVO, now_ns=20 * 10**9)
    assert boot.kept() == [(ALPHA,)]


def test_next_boot_tells_the_owner_once() -> None:
    boot = Boot(ALPHA, BRAVO)
    boot.called.gateway_alive(ALPHA.gateway, now_ns=0)
    assert boot.outbox.messages == []
    boot.called.hear(ALPHA, now_ns=0)
    boot.called.hear(ALPHA, now_ns=0)
    assert boot.outbox.messages == [(ALPHA.gateway, ReportRedirects())]
    assert boot.kept() == [(BRAVO,)]


@pytest.mark.parametrize("is_told", [True, False])
def test_owner_that_began_anew_is_told_too(is_told: bool) -> None:
    boot = Boot(ALPHA)
    if is_told:
        boot.called.gateway_restarted(ALPHA.gateway, now_ns=0)
    boot.called.hear(ANEW, now_ns=0)
    assert boot.outbox.messages == [(ALPHA.gateway, ReportRedirects())]
    assert boot.kept() == [()]


@pytest.mark.parametrize(("after_s", "times"), [(2, 2), (60, 1)])
def test_owner_that_began_anew_before_it_could_call_back_is_told_again(after_s: int, times: int) -> None:
    boot = Boot(ALPHA)
    boot.called.hear(ALPHA, now_ns=0)
    boot.called.gateway_restarted(ALPHA.gateway, now_ns=after_s * 10**9)
    for _ in range(3):
        boot.called.hear(ANEW, now_ns=after_s * 10**9)
    assert boot.outbox.messages == [(ALPHA.gateway, ReportRedirects())] * times


def test_owner_that_began_anew_is_kept_until_it_has_heard_of_its_clients() -> None:
    """Its IKE daemon may have them still, and we may die before there are copies."""
    boot = Boot()
    boot.called.add(ALPHA)
    boot.called.gateway_restarted(ALPHA.gateway, now_ns=0)
    boot.called.hear(ANEW, now_ns=3 * 10**9)
    assert boot.kept() == [(ALPHA,)]
    boot.called.hear(ANEW, now_ns=20 * 10**9)
    assert boot.kept() == [(ALPHA,), ()]
