"""The logic of the neighbour proxy and of updown calls. tests/system/test_arrivals.py runs them for real."""

import struct
from ipaddress import IPv4Address, ip_address
from random import Random

import msgspec
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.packets.neighbours import Question, announcements, decode_question
from gossipsa.daemon.features.arrivals.proxied_networks import ProxiedNetworks
from gossipsa.daemon.features.arrivals.updown_calls import Script, calls_for
from gossipsa.identifiers import ClientId
from gossipsa.ipsec.security_association import ClientState
from gossipsa.ipsec.traffic_selector import TrafficSelector
from tests.client_states import make_client_state

_HARDWARE = bytes.fromhex("020000000001")


def _solicitation(asker: str, target: str) -> bytes:
    ends = ip_address(asker).packed + ip_address("ff02::1:ff00:2").packed
    body = bytes(4) + ip_address(target).packed
    total = sum(struct.unpack("!26H", ends + body)) + 24 + 58 + (135 << 8)
    while total >> 16:
        total = (total & 0xFFFF) + (total >> 16)
    return (
        struct.pack("!IHBB", 6 << 28, 24, 58, 255) + ends + struct.pack("!BBH", 135, 0, total ^ 0xFFFF) + body
    )


QUESTIONS = {
    4: bytes.fromhex("0001080006040001 020000000001 c0000201 000000000000 c0000202"),
    6: _solicitation("fd07::1", "fd07::2"),
}


def _selector(
    first: str, last: str = "", *, protocol: int = 0, ports: tuple[int, int] = (0, 65535)
) -> TrafficSelector:
    start, end = ip_address(first), ip_address(last or first)
    return TrafficSelector(protocol=protocol, from_port=ports[0], to_port=ports[1], start=start, end=end)


def _state(local: TrafficSelector, remote: TrafficSelector) -> ClientState:
    state = make_client_state(Random(1))
    child = msgspec.structs.replace(state.children[0], local_selectors=(local,), remote_selectors=(remote,))
    return msgspec.structs.replace(state, children=(child,))


def test_questions_are_decoded() -> None:
    assert decode_question(4, QUESTIONS[4]) == (ip_address("192.0.2.1"), ip_address("192.0.2.2"))
    assert decode_question(6, QUESTIONS[6]) == (ip_address("fd07::1"), ip_address("fd07::2"))


def test_a_solicitation_that_was_routed_or_damaged_is_no_question() -> None:
    packet = QUESTIONS[6]
    assert decode_question(6, packet[:7] + b"\xfe" + packet[8:]) is None
    assert decode_question(6, packet[:-1] + b"\x03") is None


@given(st.ip_addresses())
def test_no_gateway_answers_the_announcement_of_another(address: IPv4Address) -> None:
    assert {decode_question(address.version, each) for each in announcements(address, _HARDWARE)} == {None}


_RANGES = st.tuples(st.integers(0, 15), st.integers(0, 15)).map(sorted)


@given(st.lists(st.tuples(st.integers(0, 3), st.none() | _RANGES)))
def test_a_question_is_answered_for_exactly_the_clients_whose_selectors_match(
    changes: list[tuple[int, list[int] | None]],
) -> None:
    networks, expected = ProxiedNetworks(), {}
    for number, hosts in changes:
        client = ClientId(bytes([number]) * 16)
        expected[client] = range(hosts[0], hosts[1] + 1) if hosts else range(0)
        if hosts:
            remote = _selector(*(f"172.16.0.{each}" for each in hosts))
            networks.put(client, _state(_selector("172.16.0.0", "172.16.0.255"), remote))
        else:
            networks.remove(client)
    for host in range(16):
        target = ip_address(f"172.16.0.{host}")
        found = set(networks.clients_for(Question(ip_address("172.16.0.200"), target)))
        assert found == {client for client, hosts in expected.items() if host in hosts}
        assert not list(networks.clients_for(Question(ip_address("172.17.0.1"), target)))


def test_the_outer_address_of_a_client_and_the_default_route_are_not_answered_for() -> None:
    everything = _selector("0.0.0.0", "255.255.255.255")
    outer = _state(everything, everything).ike_sa.remote.address
    for remote in (everything, _selector(str(outer))):
        networks = ProxiedNetworks()
        networks.put(ClientId(bytes(16)), _state(everything, remote))
        assert not networks.has(outer)


def test_variables_for_ranges_ports_marks_and_an_identity_with_shell_syntax() -> None:
    state = _state(
        _selector("10.1.0.3", "10.1.0.9", protocol=6, ports=(80, 90)), _selector("10.2.0.1", protocol=6)
    )
    (call,) = calls_for(
        Script("/bin/true", has_host_access=True),
        state.ike_sa,
        state.children[0],
        listed_ike_sa={"remote-id": "$(id); `id`"},
        listed_child={"mark-in": "0000002a", "if-id-out": "00000010"},
        interface=None,
    )
    assert call.script.command == "/bin/true"
    assert (
        call.environment(is_up=False).items()
        >= {
            "PLUTO_VERB": "down-client",
            "PLUTO_PEER_ID": "$(id); `id`",
            "PLUTO_MY_CLIENT": "10.1.0.0/28",
            "PLUTO_MY_PORT": "80:90",
            "PLUTO_PEER_PORT": "0",
            "PLUTO_MARK_IN": "42/0xffffffff",
            "PLUTO_IF_ID_OUT": "16",
            "PLUTO_HOST_ACCESS": "1",
            "PLUTO_INTERFACE": "unknown",
        }.items()
    )
