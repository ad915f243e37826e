"""The model of armed standbys holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import ARMING, search

pytestmark = pytest.mark.usefixtures("_spin")

_TIMEOUT_S = 240.0


def test_no_number_is_used_twice_or_claimed_below_a_grant() -> None:
    found = search(ARMING, bounds={"BLOCKS": 3}, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 50_000


@pytest.mark.long
@pytest.mark.parametrize("rule", ARMING.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(ARMING, without=rule, timeout_s=_TIMEOUT_S).violation is not None
