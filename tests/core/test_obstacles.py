"""Reasons say in a fixed word what they are about, whatever else is in them."""

from __future__ import annotations

import pytest

from gossipsa.core.model.obstacles import REASON_CHARACTERS_MAX, Obstacle


@pytest.mark.parametrize("obstacle", Obstacle)
def test_the_word_of_a_reason_is_found_again(obstacle):
    assert Obstacle.of(obstacle.because("connection 'ppk: x' is missing")) is obstacle
    assert obstacle.summary


def test_texts_of_others_are_no_words():
    for reason in ("", "no answer", "sales: no", "no-connections: x"):
        assert Obstacle.of(reason) is Obstacle.OTHER


def test_a_reason_has_a_bounded_length():
    reason = Obstacle.NO_CHILD.because("x" * 1000)
    assert len(reason) == REASON_CHARACTERS_MAX
    assert Obstacle.of(reason) is Obstacle.NO_CHILD
