"""A gateway that fell silent: its IKE daemon is asked, wherever that is known from."""

from ipaddress import IPv4Address
from random import Random

import pytest

from gossipsa.core.failover.takeover.dead_gateways import DeadGateways
from gossipsa.core.failover.takeover.priority import TakeoverPriority
from gossipsa.core.failover.takeover.standing_by import StandingBy
from gossipsa.core.model.effects import ProbeIke, Report
from gossipsa.core.model.ineligible_reasons import IneligibleReason
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import RecordCopy
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance, GatewayName, IpAddress
from tests.client_states import GATEWAY, make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

ME = GatewayInstance(GatewayName("me"), BootId(bytes(16)))
OWNER = GatewayInstance(GatewayName("owner"), BootId(bytes([1]) * 16))
SECOND = 10**9


class Unreadable(AllLive):
    """What the gateways say of themselves is in words of another release."""

    def ike_addresses(self, name: GatewayName) -> tuple[IpAddress, ...]:
        return ()


class Standby:
    """Keeps two clients of a gateway that failed."""

    def __init__(self) -> None:
        shared = make_shared(ME, peers=Unreadable())
        self.outbox, self.store = shared.outbox, shared.store
        for number in range(2):
            record = ClientRecord(
                client=ClientId(bytes([number]) * 16),
                owner=OWNER.gateway,
                epoch=Epoch(1, OWNER.boot),
                sequence=1,
                state=make_client_state(Random(number)),
                keys=(),
                replicas=(ME,),
            )
            self.store.put(RecordCopy(record=record))
        self.dead = DeadGateways(shared, priority=TakeoverPriority(shared), standing_by=StandingBy())
        self.dead.failed(OWNER.gateway)

    def begun(self, *, answers: bool, at: IpAddress = GATEWAY.address) -> int:
        """How many clients were begun with after a second."""
        begun = 0
        for now_ns in range(0, SECOND, SECOND // 50):
            begun += len(list(self.dead.tick(room=64, now_ns=now_ns)))
            if answers:
                self.dead.ike_answered(OWNER.gateway, at, now_ns=now_ns)
        return begun


@pytest.mark.parametrize("answers", [True, False])
def test_gateway_whose_metadata_cannot_be_read_is_asked_where_its_clients_reach_it(answers: bool) -> None:
    standby = Standby()
    assert standby.begun(answers=answers) == (0 if answers else 2)
    asked = {effect.address for effect in standby.outbox.effects if isinstance(effect, ProbeIke)}
    assert asked == {GATEWAY.address}


def test_an_answer_from_an_address_that_another_gateway_may_have_is_no_sign_of_life() -> None:
    """Service addresses are asked for their holder by name, and answer again once somebody took them."""
    assert Standby().begun(answers=True, at=IPv4Address("203.0.113.9")) == 2


def test_clients_that_cannot_be_taken_over_here_are_told_of_together() -> None:
    standby = Standby()
    for client in standby.store.clients():
        standby.store.note_obstacle(client, IneligibleReason.NO_CHILD.because("net"))
    standby.begun(answers=False)
    (report,) = (
        effect
        for effect in standby.outbox.effects
        if isinstance(effect, Report) and effect.event == "clients-left-behind"
    )
    assert report.count == 2
    assert "2 whose child configuration is missing on the standbys" in report.detail
