"""When a gateway presumes that it is the one that is cut off."""

import pytest

from gossipsa.core.failover.state.isolation import Isolation
from gossipsa.core.model.uplink import Uplink

S = 10**9


def after(failures, *, live=()):
    isolation, remaining = Isolation(Uplink()), {*failures, *live}
    for name, at_s in failures.items():
        remaining.remove(name)
        isolation.gateway_failed(name, live=remaining, now_ns=at_s * S)
    return isolation


@pytest.mark.parametrize(
    ("failures", "live", "is_presumed"),
    [
        ({"b": 0}, "", True),
        ({"b": 0}, "c", False),
        ({"b": 0, "c": 1}, "d", True),
        ({"b": 0, "c": 60}, "d", False),
    ],
)
def test_it_takes_the_loss_of_half_of_the_mesh_at_once(failures, live, is_presumed):
    assert after(failures, live=live).is_presumed(now_ns=100 * S) == is_presumed


def test_the_first_seconds_are_left_for_reclaims_and_their_traffic_proves_nothing():
    isolation = after({"b": 0})
    isolation.client_heard(now_ns=S)
    assert [isolation.is_presumed(now_ns=at_s * S) for at_s in (2, 100)] == [False, True]


@pytest.mark.parametrize("sign", ["client", "gateway"])
def test_it_ends_some_seconds_after_the_first_sign_of_a_path(sign):
    isolation = after({"b": 0})
    if sign == "client":
        isolation.client_heard(now_ns=20 * S)
    else:
        isolation.gateway_alive("b", now_ns=20 * S)
    isolation.client_heard(now_ns=23 * S)
    assert [isolation.is_presumed(now_ns=at_s * S) for at_s in (24, 25)] == [True, False]


def test_only_a_lost_gateway_ends_it():
    isolation = after({"b": 0, "c": 1}, live="d")
    isolation.gateway_alive("d", now_ns=10 * S)
    isolation.gateway_restarted("d")
    assert isolation.is_presumed(now_ns=20 * S)
    isolation.gateway_restarted("b")
    assert not isolation.is_presumed(now_ns=20 * S)
