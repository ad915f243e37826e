"""The model of the reconciler holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import RECONCILER, search

_TIMEOUT_S = 120.0


@pytest.mark.usefixtures("_spin")
def test_no_fault_at_any_step_breaks_a_guarantee() -> None:
    found = search(RECONCILER, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 500_000


@pytest.mark.long
@pytest.mark.usefixtures("_spin")
@pytest.mark.parametrize("rule", RECONCILER.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(RECONCILER, without=rule, timeout_s=_TIMEOUT_S).violation is not None
