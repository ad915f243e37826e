"""Failed probes move an address only if that can help, and a stranger cannot make them fail."""

from ipaddress import ip_address

import pytest
from msgspec.structs import replace

from gossipsa.core.addresses.probes import Leg, encode_probe, is_address_probe
from gossipsa.core.addresses.reachability import Reachability
from gossipsa.core.gateway import Gateway
from gossipsa.core.model.inputs import DrillsFailed, ProbesHindered
from gossipsa.daemon.health.summary import assess
from gossipsa.identifiers import Endpoint
from sim.addresses.service_cluster import ServiceHost
from tests.sim.test_unserved_clients import PAIR, Watch

PAUSE = "0 quirk c1 no-dpd; 22000 idle c1 +60000"
STRANGER = Endpoint(ip_address("203.0.113.9"), 4500)


def moves(watch):
    return watch.events["address-left"]


@pytest.mark.parametrize(("mesh", "closed"), [("g2 c1", "g2"), ("g3 c1", "g2 g3")])
def test_standbys_whose_ike_ports_are_closed_get_no_address(mesh, closed):
    watch = Watch(f"{mesh}; 0 service lan; 0 quirk c1 host; {PAUSE}; 25000 noike {closed} +90000").at(80)
    assert (moves(watch), watch.address.reach) == (0, "doubted")
    reasons = assess(watch.cluster.statuses()["g1"]).reasons
    assert {each.severity for each in reasons if watch.address.address in each.cause} == {"warning"}
    assert watch.at(85).has_traffic


@pytest.mark.parametrize("method", ["lan", "sites"])
@pytest.mark.parametrize("fault", ["drain", "crash"])
def test_failback_waits_until_the_ike_ports_of_its_target_are_open(method, fault):
    faults = f"10000 {fault} g1 +3000; 15000 noike g1 +60000"
    watch = Watch(f"g2 c1; 0 service {method}; 0 return 20000; {faults}")
    (client,) = watch.at(70).cluster.clients.values()
    assert (watch.cluster.gateway_of(client).name, watch.has_traffic) == ("g2", True)
    assert watch.at(100).cluster.gateway_of(client).name == "g1"


@pytest.mark.parametrize("closed_s", [20, 45, 52, 60, 68])
def test_repair_of_a_standbys_firewall_moves_nothing(closed_s):
    quiet = "0 quirk c1 host; 0 quirk c1 no-dpd; 30000 idle c1 +120000"
    watch = Watch(f"g2 c1; 0 service lan; {quiet}; 32000 cutoff g2 ike +{closed_s}000").at(closed_s + 62)
    assert (moves(watch), watch.address.reach) == (0, "answers")


def test_standby_that_cannot_send_gets_no_address():
    watch = Watch(f"{PAIR}; {PAUSE}; 27000 oneway g2 g1,c1 ike +90000").at(80)
    assert (moves(watch), watch.address.reach) == (0, "silent")


def test_address_leaves_a_holder_whose_ports_close_on_a_busy_client():
    watch = Watch(f"{PAIR}; 0 quirk c1 nat; 25000 oneway g2,c1 g1 ike +90000; 25000 oneway c1 g1 esp +90000")
    assert (watch.at(42).address.holder, moves(watch), watch.has_traffic) == ("g2", 1, True)


def test_address_stays_and_is_reported_if_no_gateway_can_be_reached():
    watch = Watch(f"{PAIR}; {PAUSE}; 25000 noike g1 g2 +90000").at(80)
    assert (moves(watch), watch.address.reach) == (0, "silent")
    assert "address-not-served" in watch.conditions("g2")


def test_address_passes_over_a_standby_whose_ike_ports_are_closed():
    watch = Watch("g3 c1; 0 service route; 0 quirk c1 host; 20000 unroute g1 +60000").at(19)
    first, second = watch.address.takers
    watch.cluster.hosts[first].drops_ike = True
    assert (watch.at(40).address.holder, moves(watch)) == (second, 1)
    assert watch.has_traffic


def test_probes_move_no_address_to_a_standby_while_its_drill_fails():
    watch = Watch(f"{PAIR}; 0 quirk c1 no-dpd; 20000 unroute g1 +90000").at(19)
    holder = watch.cluster.hosts["g1"].process
    holder.feed(DrillsFailed(gateways=frozenset({"g2"})))
    assert (moves(watch.at(50)), watch.address.reach) == (0, "silent")
    holder.feed(DrillsFailed(gateways=frozenset()))
    assert (watch.at(60).address.holder, moves(watch)) == ("g2", 1)


def test_setting_turns_the_move_into_a_report(monkeypatch):
    create = Gateway.__init__

    def reporting(gateway, *, settings, **rest):
        addresses = replace(settings.addresses, move_when_unreachable=False)
        create(gateway, settings=replace(settings, addresses=addresses), **rest)

    monkeypatch.setattr(Gateway, "__init__", reporting)
    watch = Watch(f"{PAIR}; 20000 unroute g1 +60000; 20000 sleep c1 +60000; 50000 crash g1 +30000").at(49)
    assert (moves(watch), watch.address.reach) == (0, "silent")
    assert watch.at(58).cluster.holders_of(watch.cluster.clients["c1"].gateway) == ["g2"]


@pytest.fixture
def epochs(monkeypatch):
    """The epoch of each holding, from which a test can compute what a stranger would have to guess."""
    found, came = {}, Reachability.came

    def note(reachability, known, now_ns):
        found[known.address] = known.epoch
        came(reachability, known, now_ns)

    monkeypatch.setattr(Reachability, "came", note)
    return found


def filter_probes(monkeypatch):
    send = ServiceHost.send_ike_message
    monkeypatch.setattr(
        ServiceHost, "send_ike_message", lambda *it: None if is_address_probe(it[-1]) else send(*it)
    )


@pytest.mark.parametrize(("wrong", "is_echo_forged"), [(0, False), (100, True)])
def test_forged_probes_make_no_witness(monkeypatch, epochs, wrong, is_echo_forged):
    filter_probes(monkeypatch)
    watch = Watch(f"{PAIR}; {PAUSE}").at(20)
    holder, prober = watch.cluster.hosts.values()
    address = Endpoint(watch.cluster.clients["c1"].gateway, 4500)
    for tag in range(wrong):
        holder.receive_ike(bytes((Leg.PROBE, 0, tag)), STRANGER, address)
    for leg in (Leg.PROBE, Leg.RECEIPT):
        holder.receive_ike(encode_probe(leg, "g2", epochs[address.address]), STRANGER, address)
    if is_echo_forged:
        echo = encode_probe(Leg.ECHO, "g2", epochs[address.address])
        prober.receive_ike(echo, address, Endpoint(prober.ike_address, 4500))
    assert (watch.at(60).address.reach, moves(watch)) == ("unchecked", 0)


@pytest.mark.parametrize("flooded", ["g1", "g2"])
def test_probes_that_a_host_drops_itself_count_as_not_checked(monkeypatch, flooded):
    watch = Watch(f"{PAIR}; {PAUSE}").at(24)
    filter_probes(monkeypatch)
    for second in range(25, 60):
        watch.cluster.hosts[flooded]._feed(ProbesHindered())
        watch.at(second)
    assert (watch.address.reach, moves(watch)) == ("unchecked", 0)


def test_each_flow_of_the_probes_is_answered(monkeypatch):
    """A firewall counts each datagram of an unanswered flow against its limit on new ones."""
    flows, send = set(), ServiceHost.send_ike_message

    def note(host, source, destination, data):
        if is_address_probe(data):
            flows.add((source, destination))
        send(host, source, destination, data)

    monkeypatch.setattr(ServiceHost, "send_ike_message", note)
    Watch(PAIR).at(10)
    assert {destination.port for _, destination in flows} == {500, 4500}
    assert flows == {(destination, source) for source, destination in flows}
