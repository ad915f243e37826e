"""When the IKE daemon's pools are told which addresses to keep."""

from ipaddress import IPv4Address

import pytest

from gossipsa.core.failover.virtual_ips.kept_addresses import HEARING_NS, KeptAddresses
from gossipsa.core.model.effects import KeepAddresses
from gossipsa.core.model.outbox import Outbox

_S = 10**9
ONE, OTHER = IPv4Address("10.9.0.1"), IPv4Address("10.9.0.2")


class Home:
    """A gateway whose core looks at its addresses each second."""

    def __init__(self) -> None:
        self.outbox = Outbox()
        self.kept = KeptAddresses(self.outbox)

    def told(self) -> list[set[object]]:
        """Of each word to the IKE daemon since the last call, the addresses."""
        effects, self.outbox.effects = self.outbox.effects, []
        return [set(effect.addresses) for effect in effects if isinstance(effect, KeepAddresses)]

    def looks(self, *held: IPv4Address, at_s: float) -> list[set[object]]:
        self.kept.tell(frozenset(held), now_ns=int(at_s * _S))
        return self.told()


@pytest.fixture
def home() -> Home:
    return Home()


def test_first_word_waits_until_gateways_have_told_what_they_hold(home: Home) -> None:
    assert home.looks(at_s=4) == []
    home.kept.gateway_alive(now_ns=5 * _S)
    assert home.looks(at_s=6) == []
    assert home.looks(ONE, at_s=5 + HEARING_NS / _S) == [{ONE}]


def test_first_word_waits_for_the_gateways_that_take_over_released_clients(home: Home) -> None:
    home.kept.gateway_alive(now_ns=1 * _S)
    assert home.looks(at_s=5) == []
    assert home.looks(ONE, at_s=7) == [{ONE}]


def test_gateways_that_come_one_after_the_other_do_not_keep_the_pools_shut(home: Home) -> None:
    first = None
    for second in range(1, 30):
        home.kept.gateway_alive(now_ns=second * _S)
        if home.looks(at_s=second) and first is None:
            first = second
    assert first == 11


def test_it_is_said_again_when_it_changed_and_each_minute(home: Home) -> None:
    said = [second for second in range(1, 130) if home.looks(*[ONE] * (second > 5), at_s=second)]
    assert said == [3, 6, 66, 126]


def test_ike_daemon_that_starts_anew_is_told_at_once_and_keeps_those_of_our_own_clients(home: Home) -> None:
    home.kept.ike_daemon_started([OTHER])
    assert home.told() == []
    home.looks(ONE, at_s=1)
    assert home.looks(ONE, at_s=3) == [{ONE}]
    home.kept.ike_daemon_started([OTHER])
    assert home.told() == [{ONE, OTHER}]
