from ipaddress import ip_address

import msgspec
import pytest

from gossipsa.agent.connection import Connection, connections_in, outgoing_in
from gossipsa.agent.pinhole_keeper import KEEPALIVE_INTERVAL_NS, PinholeKeeper, may_be_gateway
from gossipsa.core.model.pinhole_datagrams import PinholeKeepalive, decode_keepalive, encode_answer
from gossipsa.identifiers import Endpoint
from gossipsa.ipsec.security_association import IkeSpis

_S = 1_000_000_000
LOCAL = Endpoint(ip_address("192.168.1.20"), 4500)
GATEWAY, SECOND, THIRD = (Endpoint(ip_address(f"192.0.2.{number}"), 4500) for number in (1, 2, 3))
WORK = Connection(
    name="work",
    local=LOCAL,
    gateway=GATEWAY,
    keepalive=PinholeKeepalive(IkeSpis(b"initiate", b"respond!"), 0xC1234567),
)


def knocked_at(keeper: PinholeKeeper, now_ns: int) -> list[Endpoint]:
    sent = list(keeper.take_due(now_ns))
    assert all(each.source == LOCAL for each in sent)
    return [each.destination for each in sent]


def keeper_with_doors() -> PinholeKeeper:
    keeper = PinholeKeeper()
    keeper.see([WORK])
    assert knocked_at(keeper, 0) == [GATEWAY]
    assert keeper.hear(GATEWAY, encode_answer(WORK.keepalive, (SECOND.address, THIRD.address)))
    assert knocked_at(keeper, _S) == [SECOND, THIRD]
    return keeper


def test_gateways_that_the_own_one_names_are_knocked_at_again_and_again() -> None:
    keeper = keeper_with_doors()
    assert knocked_at(keeper, 2 * _S) == []
    assert knocked_at(keeper, _S + KEEPALIVE_INTERVAL_NS) == [GATEWAY, SECOND, THIRD]
    assert knocked_at(keeper, _S + 2 * KEEPALIVE_INTERVAL_NS) == [SECOND, THIRD]
    assert keeper.next_deadline_ns() == _S + 3 * KEEPALIVE_INTERVAL_NS


def test_knock_says_whose_it_is() -> None:
    keeper = PinholeKeeper()
    keeper.see([WORK])
    (sent,) = keeper.take_due(0)
    assert decode_keepalive(sent.data) == WORK.keepalive


def test_gateways_that_the_user_names_need_no_answer() -> None:
    keeper = PinholeKeeper(named=[SECOND.address, GATEWAY.address, ip_address("2001:db8::2")])
    keeper.see([WORK])
    assert knocked_at(keeper, 0) == [GATEWAY, SECOND]


def test_after_a_takeover_the_new_gateway_is_asked_and_the_ways_stay_open() -> None:
    keeper = keeper_with_doors()
    keeper.see([msgspec.structs.replace(WORK, gateway=SECOND)])
    assert knocked_at(keeper, 2 * _S) == [SECOND]
    assert knocked_at(keeper, _S + KEEPALIVE_INTERVAL_NS) == [THIRD]
    assert [others for _, others, _ in keeper.pinholes()] == [(THIRD.address,)]


def test_from_another_network_all_ways_begin_anew() -> None:
    keeper = keeper_with_doors()
    elsewhere = Endpoint(ip_address("10.7.7.7"), 4500)
    keeper.see([msgspec.structs.replace(WORK, local=elsewhere)])
    sent = list(keeper.take_due(2 * _S))
    assert [each.destination for each in sent] == [GATEWAY, SECOND, THIRD]
    assert {each.source for each in sent} == {elsewhere}


def test_rekey_keeps_what_is_known_and_knocks_in_the_new_name() -> None:
    keeper = keeper_with_doors()
    keepalive = PinholeKeepalive(IkeSpis(b"anothers", b"newspis!"), 7)
    keeper.see([msgspec.structs.replace(WORK, keepalive=keepalive)])
    sent = list(keeper.take_due(2 * _S))
    assert [each.destination for each in sent] == [SECOND, THIRD]
    assert {decode_keepalive(each.data) for each in sent} == {keepalive}


def test_connections_that_end_are_forgotten() -> None:
    keeper = keeper_with_doors()
    keeper.see([])
    assert knocked_at(keeper, 100 * _S) == []
    assert keeper.next_deadline_ns() is None


def test_two_connections_of_one_name_are_two() -> None:
    other = msgspec.structs.replace(WORK, keepalive=PinholeKeepalive(IkeSpis(b"second01", b"second02"), 9))
    keeper = keeper_with_doors()
    keeper.see([WORK, other])
    assert len(list(keeper.pinholes())) == 2
    keeper.see([WORK])
    assert [others for _, others, _ in keeper.pinholes()] == [(SECOND.address, THIRD.address)]


@pytest.mark.parametrize("fault", ["stranger", "unasked", "other connection"])
def test_only_the_own_gateway_is_believed_when_it_was_asked(fault: str) -> None:
    keeper = PinholeKeeper()
    keeper.see([WORK])
    if fault != "unasked":
        knocked_at(keeper, 0)
    keepalive = (
        PinholeKeepalive(IkeSpis(bytes(8), bytes(8)), 1) if fault == "other connection" else WORK.keepalive
    )
    source = THIRD if fault == "stranger" else GATEWAY
    assert not keeper.hear(source, encode_answer(keepalive, (SECOND.address,)))
    assert knocked_at(keeper, 1) == ([GATEWAY] if fault == "unasked" else [])


@pytest.mark.parametrize(
    "text",
    ["127.0.0.1", "0.0.0.0", "169.254.1.1", "224.0.0.1", "255.255.255.255", "::1", "fe80::1", "ff02::1"],
)
def test_no_answer_leads_to_an_address_that_is_no_gateways(text: str) -> None:
    assert not may_be_gateway(ip_address(text))


def test_private_addresses_may_be_gateways() -> None:
    assert may_be_gateway(ip_address("10.0.3.2"))
    assert may_be_gateway(ip_address("fd00::1"))


def listed(**changes: str) -> dict[str, object]:
    """As `swanctl --list-sas --raw` shows it."""
    ike_sa = {
        "uniqueid": "1",
        "version": "2",
        "state": "ESTABLISHED",
        "local-host": "192.168.1.20",
        "local-port": "4500",
        "remote-host": "192.0.2.1",
        "remote-port": "4500",
        "initiator": "yes",
        "initiator-spi": b"initiate".hex(),
        "responder-spi": b"respond!".hex(),
        "child-sas": {"net-1": {"name": "net", "state": "INSTALLED", "spi-in": "c0", "spi-out": "c1234567"}},
    }
    return {"work": ike_sa | changes}


def test_connections_are_those_that_strongswan_lists() -> None:
    assert list(connections_in(listed())) == [WORK]  # type: ignore[arg-type]


@pytest.mark.parametrize(
    "changes", [{"version": "1"}, {"state": "CONNECTING"}, {"initiator": "no"}, {"child-sas": ""}]
)
def test_what_no_gateway_could_take_over_is_left_out(changes: dict[str, str]) -> None:
    assert list(connections_in(listed(**changes))) == []  # type: ignore[arg-type]


def test_connection_stays_when_its_gateway_has_rekeyed_the_ike_sa() -> None:
    rekeyed = listed(initiator="no")
    assert list(connections_in(rekeyed, outgoing={"work"})) == [WORK]  # type: ignore[arg-type]
    with_address = listed(initiator="no", **{"local-vips": ["10.9.0.1"]})  # type: ignore[arg-type]
    assert [each.keepalive for each in connections_in(with_address)] == [WORK.keepalive]  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("remote", "is_ours"),
    [("vpn-1.example.net", True), ("2001:db8::1", True), ("%any", False), ("192.0.2.0/24", False)],
)
def test_connections_to_which_others_connect_are_not_ours(remote: str, is_ours: bool) -> None:
    assert list(outgoing_in({"work": {"remote_addrs": [remote]}})) == ["work"] * is_ours
