"""The model of keys that an adopted record lacks holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import FOUND_KEYS, search

pytestmark = pytest.mark.usefixtures("_spin")


def test_the_lanes_of_a_key_are_created_once() -> None:
    found = search(FOUND_KEYS, timeout_s=240)
    assert found.violation is None
    assert found.states > 100


@pytest.mark.long
@pytest.mark.parametrize("rule", FOUND_KEYS.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(FOUND_KEYS, without=rule, timeout_s=240).violation is not None
