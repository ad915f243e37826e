"""The model of clients that go on by their tickets holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import TICKETS, search

_TIMEOUT_S = 120.0


@pytest.mark.usefixtures("_spin")
def test_no_client_is_taken_from_its_gateway_or_without_its_will() -> None:
    found = search(TICKETS, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 5_000


@pytest.mark.usefixtures("_spin")
@pytest.mark.parametrize("rule", TICKETS.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(TICKETS, without=rule, timeout_s=_TIMEOUT_S).violation is not None
