"""Reasons say in a fixed word what they are about, whatever else is in them."""

import pytest

from gossipsa.core.model.ineligible_reasons import REASON_CHARACTERS_MAX, IneligibleReason


@pytest.mark.parametrize("obstacle", IneligibleReason)
def test_the_word_of_a_reason_is_found_again(obstacle):
    assert IneligibleReason.of(obstacle.because("connection 'ppk: x' is missing")) is obstacle
    assert obstacle.summary


def test_texts_of_others_are_no_words():
    for reason in ("", "no answer", "sales: no", "no-connections: x"):
        assert IneligibleReason.of(reason) is IneligibleReason.OTHER


def test_a_reason_has_a_bounded_length():
    reason = IneligibleReason.NO_CHILD.because("x" * 1000)
    assert len(reason) == REASON_CHARACTERS_MAX
    assert IneligibleReason.of(reason) is IneligibleReason.NO_CHILD
