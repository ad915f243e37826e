"""The replication of flows: its queue, its checks, and whole cores in a simulated mesh."""

from ipaddress import ip_address, ip_network
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.core.conntrack.delivery import FlowDelivery
from gossipsa.core.conntrack.scope import FlowScope
from gossipsa.core.gateway import Gateway
from gossipsa.core.model.effects import ActivateClient, DeleteFlows, Effect, TakeAddress, WriteFlows
from gossipsa.core.model.flows import FLOWS_A_MESSAGE_MAX, Flow, FlowUpdate, UpdateFlows
from gossipsa.core.model.inputs import (
    ClientChanged,
    ClientDeleted,
    FlowListingBegan,
    FlowListingEnded,
    FlowsChanged,
    FlowsEnabled,
    Input,
    Started,
)
from gossipsa.core.replication.client_networks import NetworkOwners, networks_behind
from gossipsa.identifiers import BootId, ClientId, Epoch, GatewayInstance
from gossipsa.ipsec.traffic_selector import TrafficSelector
from sim.campaigns.standard import run_schedule
from sim.faults.schedule import parse_schedule
from sim.world.cluster import Cluster, ClusterSettings
from sim.world.process import Core
from tests.core.tickets.test_ticket import long_state
from tests.flow_samples import flow

_S = 1_000_000_000
_EPOCH = Epoch(1, BootId(bytes(16)))
_SERVER, _NAT, _STRANGER = "198.51.100.1", "203.0.113.1", "203.0.113.99"
_LIMIT = 8


@given(st.lists(st.tuples(st.sampled_from("++-sld"), st.integers(0, 2), st.integers(1, 12)), max_size=80))
def test_a_replica_converges_whichever_messages_are_lost(steps: list[tuple[str, int, int]]) -> None:
    delivery = FlowDelivery(changes_max=4)
    owner: dict[ClientId, dict[bytes, Flow]] = {ClientId(bytes([n] * 16)): {} for n in range(3)}
    replica: dict[ClientId, dict[bytes, Flow]] = {client: {} for client in owner}
    now_ns = 0

    def exchange(*, arrives: bool = True, is_acknowledged: bool = True) -> bool:
        nonlocal now_ns
        now_ns += 100 * _S
        delivery.take_lost(now_ns=now_ns)
        message = delivery.take_message(now_ns, lambda client: (_EPOCH, owner[client]), now_ns=now_ns)
        if message is not None and arrives:
            for update in message.updates:
                kept = {} if update.replaces else replica[update.client]
                kept = {key: each for key, each in kept.items() if key not in update.ended}
                replica[update.client] = kept | {each.original: each for each in update.flows}
            if is_acknowledged:
                delivery.acknowledged(message.number, ())
        return message is not None

    for step, index, port in steps:
        client, changed = list(owner)[index], flow("10.0.0.1", _SERVER, port)
        if step in "+-":
            owner[client].pop(changed.original, None)
            owner[client].update({changed.original: changed} if step == "+" else {})
            delivery.note_change(client, changed.original)
        else:
            exchange(arrives=step != "l", is_acknowledged=step == "s")
    while exchange():
        pass
    assert replica == owner


def test_a_large_client_is_sent_in_bounded_messages_one_at_a_time() -> None:
    flows = {each.original: each for each in (flow("10.0.0.1", _SERVER, port) for port in range(2_500))}
    delivery, sizes = FlowDelivery(changes_max=10_000), []
    delivery.send_whole(ClientId(bytes(16)))
    while message := delivery.take_message(1, lambda _: (_EPOCH, flows), now_ns=0):
        assert delivery.take_message(2, lambda _: (_EPOCH, flows), now_ns=0) is None
        sizes += [(len(update.flows), update.replaces) for update in message.updates]
        delivery.acknowledged(1, ())
    assert sizes == [(FLOWS_A_MESSAGE_MAX, True), (FLOWS_A_MESSAGE_MAX, False), (452, False)]


def _site(*networks: str) -> Any:
    state = long_state()
    selectors = tuple(
        TrafficSelector(protocol=0, from_port=0, to_port=65_535, start=each[0], end=each[-1])
        for each in map(ip_network, networks)
    )
    child = msgspec.structs.replace(state.children[0], remote_selectors=selectors)
    return msgspec.structs.replace(state, children=(child,))


@pytest.mark.parametrize(
    ("entry", "is_admitted"),
    [
        (flow("172.16.5.5", _SERVER), True),
        (flow(_SERVER, "172.16.5.5"), True),
        (flow("172.16.5.5", _SERVER, snat=(_NAT, 1)), True),
        (flow(_SERVER, _NAT, dnat="172.16.5.5"), True),
        (flow("172.17.5.5", _SERVER), False),
        (flow("172.17.5.5", _SERVER, snat=(_NAT, 1)), False),
        (flow("172.16.5.5", _SERVER, snat=(_STRANGER, 1)), False),
        (flow("172.16.5.5", _SERVER, dnat=_STRANGER), False),
        (flow(_STRANGER, _SERVER, snat=("172.16.5.5", 1)), False),
        (flow(_SERVER, "172.16.5.5", dnat=_STRANGER), False),
        (flow("::172.16.5.5", "2001:db8::1"), False),
    ],
)
def test_only_the_clients_addresses_and_its_nat_addresses_are_admitted(
    entry: Flow, is_admitted: bool
) -> None:
    state = _site("172.16.0.0/16", "0.0.0.0/0")
    nat = {
        state.ike_sa.local.address: (ip_address(_NAT),),
        ip_address("192.0.2.250"): (ip_address(_STRANGER),),
    }
    assert FlowScope(state, nat, is_at_service_address=True).admits(entry) == is_admitted


def test_an_address_belongs_to_the_site_with_the_longest_prefix() -> None:
    owners, wide, narrow = NetworkOwners(), ClientId(b"w" * 16), ClientId(b"n" * 16)
    owners.replace(narrow, networks_behind(_site("172.16.5.0/24")))
    owners.replace(wide, networks_behind(_site("172.16.0.0/16")))
    addresses = [ip_address(each).packed for each in ("172.16.5.1", "172.16.6.1", "172.17.0.1")]
    assert list(map(owners.client_at, addresses)) == [narrow, wide, None]
    owners.replace(narrow, ())
    assert owners.client_at(addresses[0]) == wide


class WithFlows:
    """A core whose driver reports two flows for its first client, and keeps a table like a kernel."""

    def __init__(self, **arguments: Any) -> None:
        self.core = Gateway(**arguments)
        self._addresses = arguments["settings"].addresses
        self.kernel: set[Flow] = set()
        self.at_activation: list[int] = []
        self.taken_with_entries: list[bool] = []
        self._written_for: set[object] = set()
        self._known: set[ClientId] = set()

    def __getattr__(self, name: str) -> Any:
        return getattr(self.core, name)

    def handle(self, event: Input, *, now_ns: int) -> tuple[Effect, ...]:
        events = [event]
        if isinstance(event, Started):
            events.append(FlowsEnabled(per_client_max=_LIMIT, nat_addresses={}))
        if isinstance(event, ClientChanged) and event.state.children and not self._known:
            self._known.add(event.client)
            source, local = (
                event.state.children[0].remote_selectors[0].start,
                event.state.ike_sa.local.address,
            )
            flows = (flow(source, _SERVER, 1), flow(source, _SERVER, 2, snat=(local, 2)))
            self.kernel.update(flows)
            events.append(FlowsChanged(flows=flows))
        effects = self.core.handle_all(events, now_ns=now_ns)
        for effect in effects:
            if isinstance(effect, WriteFlows):
                self._known.add(effect.client)
                self._written_for.add(effect.address)
                self.kernel.update(effect.flows)
            elif isinstance(effect, DeleteFlows):
                self.kernel.difference_update(effect.flows)
        kinds = set(map(type, effects))
        self.at_activation += [len(self.kernel)] * (ActivateClient in kinds)
        self.taken_with_entries += [
            each.address in self._written_for for each in effects if isinstance(each, TakeAddress)
        ]
        return tuple(each for each in effects if not isinstance(each, WriteFlows | DeleteFlows))

    def count(self, client: ClientId) -> tuple[int, int]:
        (found,) = (each for each in self.inspection.explain(client.hex(), now_ns=0) if each and each.status)
        return found.connections.count, found.connections.unreplicated

    def events(self, name: str) -> int:
        return self.core.status(now_ns=0).counts.get(name, 0)


def _run(schedule: str) -> list[WithFlows]:
    instances: list[WithFlows] = []

    def make_core(**arguments: Any) -> Core:
        instances.append(WithFlows(**arguments))
        return instances[-1]

    outcome = run_schedule(parse_schedule(schedule), 1, make_core=make_core)
    assert outcome.violation is None, outcome.violation
    return instances


@pytest.mark.parametrize(
    ("schedule", "entries"),
    [
        ("g4 c1; 500 crash g1 +9000; 5000 crash g2 +4000", 1),
        ("g3 c1; 0 drain g1 +6000", 1),
        ("g3 c1; 0 service lan; 500 crash g1 +9000", 2),
    ],
)
def test_entries_are_written_before_a_client_is_activated_and_only_its_owner_keeps_them(
    schedule: str, entries: int
) -> None:
    standbys = [each for each in _run(schedule) if each.inspection.name != "g1"]
    assert {count for each in standbys for count in each.at_activation} == {entries}
    for each in {each.inspection.name: each for each in standbys}.values():
        assert len(each.kernel) == entries * len(each.inspection.owned_records())


def test_translated_entries_are_written_before_their_address_is_taken() -> None:
    instances = _run("g3 c1; 0 service lan; 500 crash g1 +9000")
    standby = next(each for each in instances if each.inspection.name != "g1" and each.at_activation)
    assert standby.taken_with_entries
    assert all(standby.taken_with_entries)


@pytest.fixture
def mesh() -> tuple[Cluster, WithFlows, WithFlows, Any]:
    cluster = Cluster(ClusterSettings(gateways=3, clients=1, is_watched=False), seed=1, make_core=WithFlows)
    cluster.start()
    cluster.run_for(6 * _S)
    owner, replica = (cluster.hosts[name].process.core for name in ("g1", "g2"))
    (record,) = owner.inspection.owned_records()
    return cluster, owner, replica, record


def test_flows_beyond_the_limit_are_counted_and_a_listing_ends_those_it_lacks(mesh: Any) -> None:
    cluster, owner, replica, record = mesh
    feed = cluster.hosts["g1"].process.feed
    flows = tuple(flow(record.virtual_addresses[0], _SERVER, port) for port in range(100, 110))
    for _ in range(2):
        feed(FlowsChanged(flows=(*flows, flow(_STRANGER, _SERVER))))
    cluster.run_for(2 * _S)
    assert (owner.count(record.client), replica.count(record.client)) == ((_LIMIT, 4), (_LIMIT, 0))
    assert owner.events("connections-unreplicated") == 4
    for event in (FlowListingBegan(), FlowsChanged(flows=flows[:2]), FlowListingEnded()):
        feed(event)
    feed(FlowsChanged(flows=(), ended=flows[:1]))
    cluster.run_for(_S)
    assert owner.count(record.client) == replica.count(record.client) == (1, 0)


def test_a_replica_checks_sender_and_addresses(mesh: Any) -> None:
    cluster, _, replica, record = mesh
    source = record.virtual_addresses[0]
    good = flow(source, _SERVER, 7)
    bad = (
        flow(_STRANGER, _SERVER),
        flow(source, _SERVER, snat=(_STRANGER, 1)),
        flow(source, _SERVER, protocol=47),
        msgspec.structs.replace(good, tcp_state=200),
        msgspec.structs.replace(good, reply=good.reply + b"\0"),
    )

    def hear(sender: str, flows: tuple[Flow, ...]) -> int:
        update = FlowUpdate(client=record.client, epoch=record.epoch, replaces=False, flows=flows, ended=())
        message = UpdateFlows(number=0, updates=(update,))
        replica.core._clients._parts.flows.hear(GatewayInstance(sender, record.epoch.boot), message)
        return replica.count(record.client)[0]

    assert (hear("g3", (good,)), hear("g1", bad), hear("g1", (good,))) == (1, 1, 2)
    cluster.run_for(2 * _S)
    assert replica.events("connections-refused") == len(bad)


def test_flows_pass_to_a_client_that_reauthenticates_and_end_with_the_last(mesh: Any) -> None:
    cluster, owner, replica, record = mesh
    feed, successor = cluster.hosts["g1"].process.feed, ClientId(b"n" * 16)
    feed(ClientDeleted(record.client))
    feed(ClientChanged(successor, record.state))
    cluster.run_for(3 * _S)
    assert owner.count(successor) == replica.count(successor) == (1, 0)
    feed(ClientDeleted(successor))
    cluster.run_for(3 * _S)
    assert [each.core._clients.flows.get(successor) for each in (owner, replica)] == [None, None]
    assert len(owner.kernel) == 2
