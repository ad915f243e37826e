"""The model of takeover has the steps of the code, holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import TAKEOVER, search
from gossipsa.core.failover.state.states import TRANSITIONS
from tests.formal.model_steps import assert_steps_are_those_of_the_code

_TIMEOUT_S = 240.0


def test_model_has_the_steps_of_the_code_and_goes_from_one_to_the_next_as_that_does() -> None:
    assert_steps_are_those_of_the_code(TAKEOVER, TRANSITIONS)


@pytest.mark.usefixtures("_spin")
def test_no_number_is_used_twice_in_any_state() -> None:
    found = search(TAKEOVER, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 400_000


@pytest.mark.usefixtures("_spin")
@pytest.mark.parametrize("rule", TAKEOVER.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(TAKEOVER, without=rule, timeout_s=_TIMEOUT_S).violation is not None
