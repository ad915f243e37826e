"""A client that refuses rekeys keeps its traffic under one key through maintenance, or gets a new key."""

import pytest

from gossipsa.core.failover.keys.lane_sharing import LaneSharing
from gossipsa.core.mesh.mesh_view import MeshView
from gossipsa.core.model.replication_messages import ShareLanes
from gossipsa.identifiers import GatewayInstance
from sim.addresses.service_cluster import ServiceCluster
from sim.checkers import Patience
from sim.checkers.sequence_numbers import NumbersAreUsedOnce
from sim.checkers.service import NothingLeavesUnsealed
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.habits import Quirk

pytestmark = pytest.mark.usefixtures("standby")


class Night:
    """Gateways, and the client `c1`. Every step checks that no number is sent twice."""

    def __init__(self, kind: type[Cluster], gateways: int, quirk: Quirk, *, clients: int = 1) -> None:
        settings = ClusterSettings(
            gateways=gateways,
            clients=clients,
            quiet=1.0,
            packet_interval_ns=SECOND_NS // 4,
            is_watched=False,
            quirks=(("c1", quirk),),
        )
        self.cluster = kind(settings, seed=1)
        self.cluster.watchers += [
            each(self.cluster, Patience()) for each in (NumbersAreUsedOnce, NothingLeavesUnsealed)
        ]
        self.faults = Faults(self.cluster)
        self.cluster.start()
        self.wait(8)
        self.client = self.cluster.clients["c1"]

    @property
    def owner(self) -> str:
        return self.cluster.gateway_of(self.client).name

    def wait(self, seconds: float) -> None:
        self.cluster.run_for(int(seconds * SECOND_NS))

    def has_traffic(self, name: str = "c1") -> bool:
        return self.cluster.clock.now_ns - self.cluster.clients[name].received_ns < SECOND_NS // 2

    def move(self, *, reboots: bool) -> None:
        """Drain the owner. With `reboots`, cut its power as soon as the client has traffic elsewhere."""
        former = self.owner
        self.faults.drain(former)
        for _ in range(50):
            self.wait(0.2)
            if self.owner != former:
                break
        self.wait(1)
        assert self.owner != former
        assert self.has_traffic()
        if reboots:
            self.faults.crash_host(former)
            self.wait(2)
            self.faults.restart_host(former)
        self.faults.undrain(former)
        self.wait(6)

    def upgrade(self) -> None:
        """Kill and start each gossipsa in turn, which gives it no chance to hand anything on."""
        for name in self.cluster.hosts:
            self.faults.kill_gossipsa(name)
            self.faults.start_gossipsa(name)
            self.wait(6)

    def unprotected(self, *, by: str | None = None) -> dict[str, int]:
        """Rehearse the owner's death, on the owner or on another gateway."""
        *_, rehearsal = self.cluster.hosts[by or self.owner].process.core.inspection.rehearse(self.owner)
        return rehearsal.left

    def assert_survives_a_crash_under_its_first_key(self) -> None:
        assert "no-lane" not in self.unprotected()
        self.faults.crash_host(self.owner)
        self.wait(5)
        assert self.has_traffic()
        assert (len(self.client.spis_ever), self.cluster.trace.counts["no-lane"]) == (1, 0)


@pytest.mark.parametrize("gateways", [2, 3])
@pytest.mark.parametrize(
    ("kind", "quirk", "upgrade_before"),
    [(ServiceCluster, Quirk.WINDOWS, 5), (ServiceCluster, Quirk.NO_REKEY, 0), (Cluster, Quirk.NO_REKEY, 1)],
)
def test_ten_reboots_and_an_upgrade(
    kind: type[Cluster], quirk: Quirk, upgrade_before: int, gateways: int
) -> None:
    night = Night(kind, gateways, quirk)
    for move in range(10):
        if move == upgrade_before:
            night.upgrade()
        night.move(reboots=True)
    night.assert_survives_a_crash_under_its_first_key()


@pytest.mark.parametrize(
    ("kind", "gateways"),
    [(ServiceCluster, 2), (Cluster, 2), (Cluster, 5)],
)
def test_ten_moves_while_every_share_is_replayed(
    kind: type[Cluster], gateways: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    hear = LaneSharing.hear
    history: list[tuple[GatewayInstance, ShareLanes]] = []
    parts: set[LaneSharing] = set()

    def hear_all(part: LaneSharing, sender: GatewayInstance, message: ShareLanes, *, now_ns: int) -> None:
        parts.add(part)
        history.append((sender, message))
        for each in history:
            hear(part, *each, now_ns=now_ns)
        share = message.shares[0]
        held = 0
        for other in parts:
            lanes = other._ledger.book((share.client, share.outbound_spi, share.creator)).lanes
            assert not held & lanes
            held |= lanes

    monkeypatch.setattr(LaneSharing, "hear", hear_all)
    night = Night(kind, gateways, Quirk.NO_REKEY)
    for _ in range(10):
        night.move(reboots=False)
    night.assert_survives_a_crash_under_its_first_key()


def test_gateways_that_leave_the_mesh_lose_no_lanes() -> None:
    night = Night(ServiceCluster, 2, Quirk.NO_REKEY)
    for name in ("g1", "g2") * 4:
        night.faults.leave(name, 2 * SECOND_NS)
        night.wait(8)
    night.assert_survives_a_crash_under_its_first_key()


def test_lanes_go_to_a_gateway_that_still_seems_drained(monkeypatch: pytest.MonkeyPatch) -> None:
    night = Night(ServiceCluster, 2, Quirk.NO_REKEY)
    is_draining = MeshView.is_draining
    monkeypatch.setattr(
        MeshView, "is_draining", lambda view, name: name != view._swim.name or is_draining(view, name)
    )
    for _ in range(3):
        night.move(reboots=True)
    monkeypatch.undo()
    night.wait(2)
    night.assert_survives_a_crash_under_its_first_key()


def test_lost_answer_is_asked_for_again(monkeypatch: pytest.MonkeyPatch) -> None:
    night = Night(ServiceCluster, 2, Quirk.NO_REKEY)
    with monkeypatch.context() as deaf:
        deaf.setattr(LaneSharing, "hear", lambda *_, now_ns: None)
        night.faults.kill_gossipsa("g1")
        night.faults.start_gossipsa("g1")
        night.wait(4)
    night.wait(10)
    night.faults.kill_gossipsa("g2")
    night.faults.start_gossipsa("g2")
    night.wait(6)
    night.assert_survives_a_crash_under_its_first_key()


@pytest.mark.parametrize(("quirk", "upgrades", "outage_s"), [(Quirk.WINDOWS, 4, 0), (Quirk.NO_REKEY, 3, 3)])
def test_client_without_numbers_is_unprotected_holds_up_no_drain_and_recovers(
    quirk: Quirk, upgrades: int, outage_s: int
) -> None:
    night = Night(ServiceCluster, 2, quirk, clients=3)
    for _ in range(upgrades):
        night.upgrade()
    night.wait(4)
    assert night.unprotected() == night.unprotected(by="g2") == {"no-lane": 1}
    night.faults.drain("g1")
    night.wait(4)
    assert night.cluster.gateway_of(night.cluster.clients["c3"]).name == "g2"
    assert night.has_traffic("c3")
    night.wait(outage_s)
    assert night.has_traffic()
    night.faults.undrain("g1")
    night.wait(6)
    assert (len(night.client.spis_ever), night.unprotected()) == (2, {})
