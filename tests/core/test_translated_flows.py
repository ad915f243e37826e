"""The flows of NAT before IPsec, and those of a tunnel whose port is forwarded."""

from typing import Any

import msgspec
import pytest

from gossipsa.core.conntrack.scope import FlowScope
from gossipsa.core.model.effects import Effect
from gossipsa.core.model.flows import UDP, Flow
from gossipsa.core.model.inputs import ClientChanged, FlowsChanged, Input
from gossipsa.core.replication.client_networks import outer_tuple
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from tests.core.conntrack.test_replication import WithFlows
from tests.core.tickets.test_ticket import long_state
from tests.flow_samples import flow

(_CLIENT,) = long_state().ike_sa.virtual_addresses
_SERVER, _STRANGER = "198.51.100.1", "203.0.113.99"
_IN_TUNNEL = "192.168.7.1"
"""Within the local selector of `long_state`."""


@pytest.mark.parametrize(
    ("entry", "is_admitted"),
    [
        (flow(_SERVER, _CLIENT, snat=(_IN_TUNNEL, 1)), True),
        (flow(_SERVER, _CLIENT, snat=(_STRANGER, 1)), False),
        (flow(_CLIENT, _SERVER, snat=(_IN_TUNNEL, 1)), False),
        (flow(_SERVER, _STRANGER, snat=(_IN_TUNNEL, 1)), False),
    ],
)
def test_a_source_in_the_local_selector_is_admitted_only_towards_the_client(entry, is_admitted) -> None:
    assert FlowScope(long_state(), {}, is_at_service_address=False).admits(entry) == is_admitted


def _forwarded(state: Any, port: int = 443) -> Flow:
    """The flow of a client's tunnel, if it connects to another port."""
    remote, local = state.ike_sa.remote, state.ike_sa.local
    ports = remote.port.to_bytes(2) + port.to_bytes(2)
    original = bytes([UDP]) + remote.address.packed + local.address.packed + ports
    return Flow(original=original, reply=outer_tuple(state), is_answered=True, tcp_state=0, mark=0)


def test_a_tunnels_own_flow_is_admitted_only_if_forwarded_to_charon_at_a_service_address() -> None:
    state = long_state()
    entry, scope = _forwarded(state), FlowScope(state, {}, is_at_service_address=True)
    assert scope.admits(entry)
    assert not FlowScope(state, {}, is_at_service_address=False).admits(entry)
    assert not scope.admits(_forwarded(state, state.ike_sa.local.port))
    to_other_port = entry.reply[:-4] + (53).to_bytes(2) + entry.reply[-2:]
    assert not scope.admits(msgspec.structs.replace(entry, reply=to_other_port))


class WithForwardedPort(WithFlows):
    """Its kernel reports the flow of each tunnel before charon reports the client, and never again."""

    def handle(self, event: Input, *, now_ns: int) -> tuple[Effect, ...]:
        if not isinstance(event, ClientChanged) or self._known:
            return super().handle(event, now_ns=now_ns)
        self._known.add(event.client)
        self.kernel.add(_forwarded(event.state))
        early = super().handle(FlowsChanged(flows=tuple(self.kernel)), now_ns=now_ns)
        return (*early, *super().handle(event, now_ns=now_ns))


def _run(schedule):
    instances = []

    def make_core(**arguments):
        instances.append(WithForwardedPort(**arguments))
        return instances[-1]

    outcome = run_schedule(parse_schedule(schedule), 1, make_core=make_core)
    assert outcome.violation is None
    return instances


def test_a_tunnels_flow_that_cannot_move_is_no_loss() -> None:
    instances = _run("g2 c1; 0 drain g1 +2000")
    assert any(each.kernel for each in instances)
    assert not any(each.events("connections-unreplicated") for each in instances)


def test_the_flow_of_a_forwarded_port_is_written_before_the_address_is_taken() -> None:
    instances = _run("g3 c1; 0 service lan; 500 crash g1 +9000")
    standby = next(each for each in instances if each.inspection.name != "g1" and each.at_activation)
    owner = next(each for each in instances if each.inspection.name == "g1")
    assert len(owner.kernel) == 1
    assert standby.kernel == owner.kernel
    assert set(standby.taken_with_entries) == {True}
