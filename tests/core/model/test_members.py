"""Whether an instance of a gateway still runs."""

import pytest

from gossipsa.core.model.members import is_current, is_responsive, is_running
from gossipsa.core.swim.member import MemberState
from gossipsa.identifiers import BootId, GatewayInstance, GatewayName
from tests.core.known_members import KnownMembers

_INSTANCE = GatewayInstance(GatewayName("a"), BootId(bytes(16)))


def _answers(peers: KnownMembers) -> list[bool]:
    return [query(peers, _INSTANCE) for query in (is_current, is_running, is_responsive)]


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        (MemberState.ALIVE, [True, True, True]),
        (MemberState.SUSPECT, [True, True, False]),
        (MemberState.FAILED, [True, False, False]),
        (MemberState.LEFT, [True, False, False]),
    ],
)
def test_latest_instance_has_the_state_of_its_gateway(state: MemberState, expected: list[bool]) -> None:
    peers = KnownMembers(_INSTANCE)
    peers.states[_INSTANCE.gateway] = state
    assert _answers(peers) == expected


def test_restart_ends_an_instance() -> None:
    peers = KnownMembers(_INSTANCE)
    peers.restart(_INSTANCE)
    assert _answers(peers) == [False, False, False]
