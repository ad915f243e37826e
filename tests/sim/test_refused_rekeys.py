"""A client refuses every CHILD_SA rekey that its new owner starts."""

import dataclasses

import msgspec
import pytest

from gossipsa.core.failover.keys.paced_rekeys import REKEY_REQUESTS_MAX, PacedRekeys
from gossipsa.core.model.settings import ReplicationSettings
from gossipsa.ikev2.nat_detection import NatCondition
from gossipsa.ikev2.notify import Notify
from gossipsa.ikev2.registry import NotifyType
from sim.engine.virtual_clock import SECOND_NS
from sim.faults.injector import Faults
from sim.tickets.cluster import TicketCluster
from sim.world import negotiation
from sim.world.cluster import Cluster, ClusterSettings

pytestmark = pytest.mark.usefixtures("standby")

SETTINGS = ClusterSettings(gateways=2, clients=1, packet_interval_ns=SECOND_NS)


def fail_over(cluster: Cluster, monkeypatch: pytest.MonkeyPatch | None) -> list[int]:
    """Crashes the client's gateway. Returns a list that gets the time of each refused rekey."""
    refusals: list[int] = []

    def refuse(_: object) -> tuple[Notify]:
        refusals.append(cluster.clock.now_ns)
        return (Notify(type=NotifyType.NO_PROPOSAL_CHOSEN),)

    cluster.start()
    cluster.run_for(8 * SECOND_NS)
    (client,) = cluster.clients.values()
    if monkeypatch is not None:
        monkeypatch.setattr(client.session, "_answer_child", refuse)
    Faults(cluster).crash_host(cluster.gateway_of(client).name)
    return refusals


def test_successful_rekey_is_not_reported() -> None:
    cluster = Cluster(SETTINGS, seed=1)
    fail_over(cluster, None)
    cluster.run_for(70 * SECOND_NS)
    assert (cluster.trace.counts["client-rekeyed"], cluster.trace.counts["rekey-overdue"]) == (1, 0)


def test_refusal_is_reported_once_and_requests_are_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    scheduled = []
    schedule = PacedRekeys.schedule

    def note(rekeys: PacedRekeys, client: bytes, *, now_ns: int) -> None:
        scheduled.append((rekeys, client))
        schedule(rekeys, client, now_ns=now_ns)

    monkeypatch.setattr(PacedRekeys, "schedule", note)
    cluster = Cluster(SETTINGS, seed=1)
    refusals = fail_over(cluster, monkeypatch)
    cluster.run_for(15 * SECOND_NS)
    assert len(refusals) == 1
    rekeys, name = scheduled[-1]
    for _ in range(8):
        # As whenever a new replica gets no lanes.
        schedule(rekeys, name, now_ns=0)
        cluster.run_for(8 * SECOND_NS)
    assert (len(refusals), cluster.trace.counts["rekey-overdue"]) == (REKEY_REQUESTS_MAX, 1)
    (client,) = cluster.clients.values()
    assert cluster.serves(cluster.gateway_of(client), client)


@pytest.mark.parametrize("is_behind_nat", [True, False])
def test_windows_behind_a_nat_is_not_asked(is_behind_nat: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    make = negotiation.IkeSa

    def of_windows(**fields: object) -> object:
        conditions = NatCondition.CLIENT_BEHIND_NAT.value if is_behind_nat else 0
        return msgspec.structs.replace(make(**fields), extensions=1 << 6, conditions=conditions)

    monkeypatch.setattr(negotiation, "IkeSa", of_windows)
    monkeypatch.setattr(Cluster, "sends_in_udp", lambda *_: is_behind_nat)
    cluster = Cluster(SETTINGS, seed=1)
    refusals = fail_over(cluster, monkeypatch)
    cluster.run_for(15 * SECOND_NS)
    assert cluster.trace.counts["client-activated"] == 1
    assert (len(refusals), cluster.trace.counts["rekey-skipped"]) == ((0, 1) if is_behind_nat else (1, 0))


def test_reminders_for_a_client_with_a_ticket_end(monkeypatch: pytest.MonkeyPatch) -> None:
    settings = dataclasses.replace(SETTINGS, replication=ReplicationSettings(replicas=0))
    cluster = TicketCluster(settings, seed=1)
    refusals = fail_over(cluster, monkeypatch)
    cluster.run_for(120 * SECOND_NS)
    assert refusals
    assert cluster.trace.counts["rekey-overdue"]
    [told] = cluster.told_to_reconnect
    assert told.session.state.children, "strongSwan would reconnect without a CHILD_SA"
    before = len(refusals)
    cluster.run_for(70 * SECOND_NS)
    assert len(refusals) == before
