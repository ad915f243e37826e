"""The model of the deferred import holds in every state, and needs every one of its rules."""

from __future__ import annotations

import pytest

from formal.spin import DEFERRED_IMPORT, search

_TIMEOUT_S = 120.0


@pytest.mark.usefixtures("_spin")
def test_no_death_during_an_import_breaks_a_guarantee() -> None:
    found = search(DEFERRED_IMPORT, timeout_s=_TIMEOUT_S)
    assert found.violation is None
    # A guard left closed by mistake would make the model small, and true.
    assert found.states > 10_000


@pytest.mark.long
@pytest.mark.usefixtures("_spin")
@pytest.mark.parametrize("rule", DEFERRED_IMPORT.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(DEFERRED_IMPORT, without=rule, timeout_s=_TIMEOUT_S).violation is not None
