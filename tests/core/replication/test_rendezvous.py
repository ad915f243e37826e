"""Draws depend on nothing but names, and decide nothing for others."""

from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.replication.rendezvous import Draws
from gossipsa.identifiers import GatewayName

names = st.text(min_size=1, max_size=64).map(GatewayName)


@given(names, names, st.integers(0, SHARD_COUNT - 1), st.floats(1e-200, 1e9))
def test_a_score_is_positive_and_always_the_same(
    owner: GatewayName, candidate: GatewayName, shard: int, weight: float
) -> None:
    draws = Draws(owner)
    score = draws.scores(candidate, weight=weight)[shard]
    assert score > 0
    draws.keep((), firsts=())
    assert draws.scores(candidate, weight=weight)[shard] == score
    assert draws.first(candidate) == draws.scores(candidate, weight=1.0)[0]


@given(names, names, st.integers(0, SHARD_COUNT - 1), st.floats(0.001, 1e6))
def test_more_weight_scores_higher(
    owner: GatewayName, candidate: GatewayName, shard: int, weight: float
) -> None:
    draws = Draws(owner)
    assert draws.scores(candidate, weight=weight)[shard] < draws.scores(candidate, weight=2 * weight)[shard]
