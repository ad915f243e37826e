"""The model of presumed ownership holds in every state, and needs every one of its rules."""

import pytest

from formal.spin import PRESUMPTION, search

pytestmark = pytest.mark.usefixtures("_spin")


def test_no_presumption_replaces_newer_keys_or_revives_a_session() -> None:
    found = search(PRESUMPTION, timeout_s=240)
    assert found.violation is None
    assert found.states > 4_000


@pytest.mark.long
@pytest.mark.parametrize("rule", PRESUMPTION.rules)
def test_every_rule_is_needed(rule: str) -> None:
    assert search(PRESUMPTION, without=rule, timeout_s=240).violation is not None
