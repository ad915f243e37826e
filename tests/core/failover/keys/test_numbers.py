"""Numbers of takers that try a sleeping client in turns: what was only claimed is not used up."""

from random import Random

import msgspec
import pytest

from gossipsa.core.failover.keys.numbers import TakeoverNumbers
from gossipsa.core.failover.state.attempt import TakeoverAttempt
from gossipsa.core.model.failover_messages import CeilingClaim, ClientClaim
from gossipsa.core.model.record import ClientRecord, KeyNumbers
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance, GatewayName
from gossipsa.ipsec.lanes import SHARED_FIRST, NumberRange
from tests.client_states import make_client_state
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared

CLIENT = ClientId(bytes(16))
DEAD = GatewayInstance(GatewayName("dead"), BootId(bytes(16)))


class Standby:
    """A replica, and its copy of the record."""

    def __init__(self, name: str, number: int, lanes: int) -> None:
        self.me = GatewayInstance(GatewayName(name), BootId(bytes([number] * 16)))
        shared = make_shared(self.me, peers=AllLive())
        self.numbers = TakeoverNumbers(shared)
        state = make_client_state(Random(1))
        self.spi = state.children[0].outbound_spi
        key = KeyNumbers(outbound_spi=self.spi, creator=DEAD, ceiling=SHARED_FIRST - 1)
        shared.ledger.accept((CLIENT, self.spi, DEAD), lanes)
        self.record = ClientRecord(
            client=CLIENT,
            owner=DEAD.gateway,
            epoch=Epoch(1, DEAD.boot),
            sequence=1,
            state=state,
            keys=(key,),
            replicas=(self.me,),
        )
        self.attempt = TakeoverAttempt.of(self.record)

    def claim(self) -> ClientClaim:
        assert self.numbers.choose(self.attempt, self.record)
        ceilings = (CeilingClaim(outbound_spi=self.spi, ceiling=self.range.last),)
        return ClientClaim(client=CLIENT, epoch=self.attempt.epoch, ceilings=ceilings)

    @property
    def range(self) -> NumberRange:
        return self.attempt.ranges[self.spi]

    def grant(self, claim: ClientClaim) -> None:
        """As `Claims` does."""
        self.numbers.claim_granted(claim, self.record)
        self.attempt.promised = max(self.attempt.promised, claim.epoch)
        self.record = self.record.with_ceilings({self.spi: claim.ceilings[0].ceiling})


@pytest.fixture
def takers() -> tuple[Standby, Standby]:
    return Standby("one", 1, 0xFF), Standby("other", 2, 0xFF00)


def test_takers_that_try_a_client_in_turns_use_up_no_numbers(takers: tuple[Standby, Standby]) -> None:
    """It sleeps for hours: each try is a claim of one to the other, which ends without an answer."""
    seen = set()
    for _ in range(500):
        for standby, other in (takers, takers[::-1]):
            claim = standby.claim()
            other.grant(claim)
            other.numbers.claim_ended(CLIENT, claim.epoch)
            seen.add((standby.me.gateway, standby.range))
    assert len(seen) == 2


def test_numbers_go_on_above_those_of_a_claimer_that_says_no_more(takers: tuple[Standby, Standby]) -> None:
    """It may have died when the client had answered, and have sent up to its ceiling."""
    one, other = takers
    other_claim = other.claim()
    one.grant(other_claim)
    one.claim()
    assert one.range.first > other.range.last
    # An end of an earlier claim says nothing of this one.
    one.numbers.claim_ended(CLIENT, Epoch(1, other.me.boot))
    one.claim()
    assert one.range.first > other.range.last
    one.numbers.claim_ended(CLIENT, other_claim.epoch)
    one.claim()
    assert one.range.first < other.range.first


def test_numbers_go_on_above_those_of_a_later_record(takers: tuple[Standby, Standby]) -> None:
    """Somebody served the client in the meantime."""
    one, other = takers
    claim = other.claim()
    one.grant(claim)
    one.numbers.claim_ended(CLIENT, claim.epoch)
    owned = msgspec.structs.replace(one.record, epoch=Epoch(9, other.me.boot))
    assert one.numbers.free_ranges(owned)[one.spi].first > other.range.last
