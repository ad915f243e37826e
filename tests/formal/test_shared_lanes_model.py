"""The model of shared lanes holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import SHARED_LANES, search

pytestmark = pytest.mark.usefixtures("_spin")

_TIMEOUT_S = 240.0
_FURTHER = ({}, {"OLDER": 0, "MESSAGES": 2}, {"OLDER": 1})


@pytest.mark.parametrize(
    "bounds", [{"MESSAGES": 2}, *(pytest.param(each, marks=pytest.mark.long) for each in _FURTHER)], ids=str
)
def test_no_number_is_used_twice_in_any_state(bounds: dict[str, int]) -> None:
    found = search(SHARED_LANES, bounds=bounds, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 100_000


@pytest.mark.long
@pytest.mark.parametrize("rule", SHARED_LANES.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(SHARED_LANES, without=rule, timeout_s=_TIMEOUT_S).violation is not None
