"""A gateway with very many clients is emptied: some are looked at at a time, and all have their turn."""

from gossipsa.core.failover.switchover.planned_moves import LOOKED_AT_AT_ONCE, PlannedMoves
from gossipsa.identifiers import ClientId, GatewayInstance, GatewayName
from tests.core.failover.ownership.test_conflict import AllLive
from tests.core.failover.shared import make_shared
from tests.core.replication.test_replicator import OWNER, B, C, client_id
from tests.core.replication.test_replicator_amendments import settled

CLIENTS = 2 * LOOKED_AT_AT_ONCE + 10


class Present(AllLive):
    def instance(self, name: GatewayName) -> GatewayInstance | None:
        return next(holder for holder in (B, C) if holder.gateway == name)


class OnlyLast:
    """Handovers: the last clients alone can be moved now."""

    def __init__(self) -> None:
        self.begun: list[ClientId] = []
        self.asked = 0

    def __len__(self) -> int:
        return 0

    def may_try(self, client: ClientId, *, now_ns: int) -> bool:
        self.asked += 1
        return client not in self.begun and client >= client_id(CLIENTS - 10)

    def begin(self, client: ClientId, target: GatewayInstance, *, now_ns: int) -> None:
        self.begun.append(client)


def test_clients_that_can_be_moved_are_found_behind_many_that_cannot() -> None:
    switchovers, peers = OnlyLast(), Present()
    shared = make_shared(OWNER, peers=peers, replicator=settled(*range(CLIENTS)).owner)
    moves = PlannedMoves(shared, switchovers=switchovers, last_resort=None, departures=None)
    moves.drain(draining=True, now_ns=0)
    for _ in range(3):
        asked = switchovers.asked
        now_ns = moves.next_deadline_ns()
        assert now_ns is not None
        moves.tick(now_ns=now_ns)
        assert switchovers.asked - asked <= LOOKED_AT_AT_ONCE
    assert switchovers.begun == [client_id(number) for number in range(CLIENTS - 10, CLIENTS)]
