"""The parts of a failover drill that do no IO: packets, reserved addresses, settings and the diagnosis."""

from collections import Counter
from ipaddress import ip_address, ip_network

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from gossipsa.backends.kernel.xfrm.codec.uapi import Mark
from gossipsa.backends.strongswan.files.charon_configuration import read_charon_configuration
from gossipsa.daemon.features.drills.diagnosis import Evidence, diagnose
from gossipsa.daemon.features.drills.forwarding import Obstacle
from gossipsa.daemon.features.drills.messages import Sighting, Stage
from gossipsa.daemon.features.drills.packets import (
    TOKENS,
    Kind,
    Probe,
    Recognised,
    build_datagram,
    build_request,
    decode_packet,
    flow_probes,
    with_checksum,
)
from gossipsa.daemon.features.drills.pools import Binding, bindings, drill_pools
from gossipsa.daemon.features.drills.settings import parse_targets
from gossipsa.daemon.features.drills.synthetic_client import Replies
from gossipsa.identifiers import Endpoint
from gossipsa.status import DrillResult

CLIENT, SERVER = ip_address("10.99.1.0"), ip_address("10.0.8.80")
SMALL, LARGE = Probe(0), Probe(0, is_large=True)
tokens = st.integers(0, len(TOKENS) - 1).map(TOKENS.__getitem__)


@given(
    st.data(), st.sampled_from([4, 6]), tokens, st.builds(Probe, st.integers(0, 7), st.booleans(), st.just(0))
)
def test_a_request_is_recognised_by_its_own_drill_only(data, version, token, probe):
    source, target = data.draw(st.ip_addresses(v=version)), data.draw(st.ip_addresses(v=version))
    port, size = (
        data.draw(st.sampled_from([0] if probe.is_large else [0, 443])),
        data.draw(st.integers(84, 1500)),
    )
    packet = build_request(source, Endpoint(target, port), probe.label(token), size=size)
    assert port or len(packet) == size
    assert decode_packet(packet, token) == Recognised(Kind.REQUEST, source, probe)
    assert decode_packet(packet, token ^ TOKENS.step) is None


@given(st.ip_addresses(), tokens)
def test_tcp_and_udp_are_told_from_large_pings_and_esp(address, token):
    for probe, target in flow_probes([Endpoint(address, 0), Endpoint(address, 22)]).items():
        packet = (build_request if probe.flow == 6 else build_datagram)(address, target, probe.label(token))
        assert decode_packet(packet, token) == Recognised(Kind.REQUEST, address, probe)


@given(st.ip_addresses())
def test_a_segment_whose_checksum_was_offloaded_is_passed_on_with_one(address):
    whole = build_request(address, Endpoint(address, 443), TOKENS[0])
    assert with_checksum(whole[:-4] + b"??" + whole[-2:] + bytes(6)) == whole


def test_an_icmp_error_with_the_shortest_quotation_gives_the_mtu():
    request = build_request(CLIENT, Endpoint(SERVER, 0), LARGE.label(TOKENS[9]), size=1400)
    error = request[:20] + b"\x03\x04\0\0\0\0" + (1300).to_bytes(2, "big") + request[:28]
    assert decode_packet(error, TOKENS[9]).mtu == 1300
    assert decode_packet(error, TOKENS[10]) is None


@pytest.mark.parametrize("text", ["server", "10.0.0.1:0", "127.0.0.1", "224.0.0.1", "fe80::1", "[::]:80", ""])
def test_an_unusable_target_is_refused(text):
    with pytest.raises(ValueError, match=r"name|write"):
        parse_targets([text])


@pytest.fixture
def configured(tmp_path, monkeypatch):
    def configured(pool, child=""):
        (tmp_path / "strongswan.conf").write_text("")
        (tmp_path / "swanctl.conf").write_text(
            "connections {\n c {\n pools = p\n if_id_out = 7\n children {\n n {\n local_ts = 10.0.0.0/16\n"
            f"{child}\n }}\n }}\n }}\n}}\npools {{\n p {{\n addrs = {pool}\n }}\n}}\n"
        )
        monkeypatch.setenv("STRONGSWAN_CONF", str(tmp_path / "strongswan.conf"))
        monkeypatch.setenv("SWANCTL_DIR", str(tmp_path))
        return read_charon_configuration()

    return configured


@pytest.mark.parametrize(
    ("pool", "named", "reserved"),
    [
        ("10.99.1.0/24", [], ["10.99.1.0", "10.99.1.255"]),
        ("fd99::/112", [], ["fd99::", "fd99::ffff"]),
        ("10.99.1.4/31", [], []),
        ("10.99.1.10-10.99.1.20", [], []),
        ("10.99.1.10-10.99.1.20", ["10.99.1.15"], []),
        ("10.99.1.10-10.99.1.20", ["10.99.1.21"], ["10.99.1.21"]),
    ],
)
def test_only_addresses_that_charon_never_leases_are_used(configured, pool, named, reserved):
    (found,) = drill_pools(configured(pool), [*map(ip_address, named)])
    assert [*map(str, found.reserved)] == reserved
    assert [child.networks for child in found.children] == [(ip_network("10.0.0.0/16"),)]


def test_the_broadcast_address_of_a_lan_is_not_used(configured):
    (found,) = drill_pools(configured("10.0.0.128/25"), [], lans=[ip_network("10.0.0.0/24")])
    assert found.reserved == (ip_address("10.0.0.128"),)


def test_the_synthetic_client_gets_the_marks_and_interface_of_the_child(configured):
    files = configured("10.99.1.0/24", "mark_in = 0x2a/0xff")
    assert bindings(files, "c", "n") == (Binding(Mark(42, 255)), Binding(None, 7))
    with pytest.raises(ValueError, match="%unique"):
        bindings(configured("10.99.1.0/24", "if_id_in = %unique"), "c", "n")


def _seen(stage, interface="wan", *, probe=SMALL, address=CLIENT, obstacle=Obstacle.NONE):
    return Sighting(
        stage=stage,
        target=0,
        is_large=probe.is_large,
        interface=interface,
        address=address,
        obstacle=obstacle,
    )


def _diagnose(standby, *, owner=(), answered=(), has_updown=False, accepts_relay=False, is_floating=False):
    return diagnose(
        Evidence(
            subject=DrillResult(owner="a", standby="b", pool="10.99.1.0/24"),
            address=CLIENT,
            targets=[Endpoint(SERVER, 0)],
            standby_endpoint=Endpoint(ip_address("192.0.2.20"), 4500),
            has_service_addresses=is_floating,
            has_updown=has_updown,
            accepts_relay=accepts_relay,
            replies=Replies(answered=set(answered), received=Counter(each.is_large for each in answered)),
            sightings={"b": standby, "a": owner},
        )
    )


DECRYPTED = [_seen(Stage.ESP_IN), _seen(Stage.REQUEST_IN)]
FORWARDED = [*DECRYPTED, _seen(Stage.REQUEST_OUT, "lan")]
REPLY = _seen(Stage.REPLY_IN, "lan", address=SERVER)


@pytest.mark.parametrize(
    ("standby", "owner", "outcome", "step"),
    [
        ([], [], "not-checked", "tunnel"),
        (DECRYPTED[:1], [], "failed", "tunnel"),
        (DECRYPTED, [], "failed", "forward"),
        ([_seen(Stage.REQUEST_IN, obstacle=Obstacle.FORWARDING_OFF)], [], "failed", "routing"),
        ([*DECRYPTED, _seen(Stage.REQUEST_OUT)], [], "failed", "nat"),
        ([*DECRYPTED, _seen(Stage.REQUEST_OUT, address=ip_address("192.0.2.20"))], [], "failed", "target"),
        (FORWARDED, [], "failed", "network"),
        (FORWARDED, [REPLY], "failed", "return-route"),
        (FORWARDED, [_seen(Stage.PASSED_ON)], "not-checked", "return-route"),
        ([*FORWARDED, REPLY], [REPLY], "failed", "forward-reply"),
        ([*FORWARDED, _seen(Stage.REPLY_IN, obstacle=Obstacle.REVERSE_PATH)], [], "failed", "reverse-path"),
        ([*FORWARDED, REPLY, _seen(Stage.ESP_OUT)], [], "not-checked", "tunnel"),
    ],
)
def test_the_last_sighting_names_the_step(standby, owner, outcome, step):
    result = _diagnose(standby, owner=owner)
    assert (result.outcome, result.step, result.target) == (outcome, step, str(SERVER))


def test_a_firewall_that_a_script_opens_is_not_blamed():
    assert _diagnose(DECRYPTED, has_updown=True).outcome == "not-checked"
    assert _diagnose(FORWARDED, has_updown=True).outcome == "failed"


def test_a_relayed_reply_leaves_a_note_and_its_loss_blames_no_gateway():
    relayed = {"owner": [_seen(Stage.PASSED_ON)], "accepts_relay": True}
    (note,) = _diagnose([*FORWARDED, REPLY], answered=[SMALL, LARGE], **relayed).notes
    assert "not checked: that `[addresses] command` moves the route" in note
    assert _diagnose([*FORWARDED, REPLY], **relayed).outcome == "not-checked"
    astray = _diagnose(FORWARDED, owner=[REPLY], accepts_relay=True)
    assert astray.verdict == "failed at return-route"
    assert "linked" not in astray.remedy


sightings = st.lists(
    st.builds(
        _seen,
        st.sampled_from(Stage),
        probe=st.sampled_from([SMALL, LARGE]),
        obstacle=st.sampled_from(Obstacle),
    )
)


@given(sightings, sightings, st.sets(st.sampled_from([SMALL, LARGE])))
def test_a_drill_works_only_if_every_reply_came_through_the_tunnel(standby, owner, answered):
    result = _diagnose(standby, owner=owner, answered=answered)
    assert (result.outcome == "works") == (answered == {SMALL, LARGE})
    assert (result.outcome == "works") != bool(result.step and result.cause and result.remedy)
    assert (result.step == "mtu") == (answered == {SMALL})


@pytest.mark.parametrize(
    ("standby", "dropped_by"),
    [
        ([], ""),
        (DECRYPTED[:1], "b"),
        (DECRYPTED, "b"),
        ([_seen(Stage.REQUEST_IN, obstacle=Obstacle.FORWARDING_OFF)], "b"),
        ([_seen(Stage.REQUEST_IN, obstacle=Obstacle.REVERSE_PATH)], "b"),
        ([_seen(Stage.REQUEST_IN, obstacle=Obstacle.NO_NEIGHBOUR)], ""),
        (FORWARDED, ""),
        ([*FORWARDED, _seen(Stage.REPLY_IN, obstacle=Obstacle.NO_NEIGHBOUR)], "b"),
    ],
)
def test_only_a_loss_inside_the_standby_counts_against_it_by_itself(standby, dropped_by):
    assert _diagnose(standby).dropped_by == dropped_by


def test_a_firewall_that_may_admit_only_the_service_address_is_no_failure():
    assert _diagnose(DECRYPTED[:1], is_floating=True).outcome == "not-checked"


@pytest.mark.parametrize(("next_hop", "is_unproven"), [(None, True), (SERVER, False)])
def test_a_passed_on_reply_proves_the_route_only_with_its_next_hop(next_hop, is_unproven):
    result = _diagnose(
        FORWARDED, owner=[replace(_seen(Stage.PASSED_ON), next_hop=next_hop)], answered=[SMALL, LARGE]
    )
    assert result.passed_on == bool(result.notes) == is_unproven
