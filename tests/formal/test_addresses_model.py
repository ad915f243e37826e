"""The model of service addresses has the steps of the code, comes to one holder, and needs all its rules."""

import pytest

from formal.spin import ADDRESSES, search
from gossipsa.core.addresses.states import TRANSITIONS
from tests.formal.model_steps import assert_steps_are_those_of_the_code

_TIMEOUT_S = 240.0


def test_model_goes_from_one_step_to_the_next_as_the_code_does() -> None:
    assert_steps_are_those_of_the_code(ADDRESSES, TRANSITIONS)


@pytest.mark.usefixtures("_spin")
def test_one_gateway_has_the_address_in_the_end_whatever_happened_before() -> None:
    found = search(ADDRESSES, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 2_000_000


@pytest.mark.usefixtures("_spin")
def test_every_run_comes_to_an_end() -> None:
    """With fewer faults: the search for runs that do not takes four times as long."""
    found = search(ADDRESSES, bounds={"OTHERS": 0}, looks_for_cycles=True, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    assert found.states > 100_000


@pytest.mark.usefixtures("_spin")
@pytest.mark.parametrize("rule", ADDRESSES.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(ADDRESSES, without=rule, timeout_s=_TIMEOUT_S).violation is not None
