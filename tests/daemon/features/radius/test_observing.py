"""RADIUS packets, charon's settings, and what is learned from both."""

import socket
import struct
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from gossipsa.backends.strongswan.files.configuration_file import read_settings
from gossipsa.core.model.attachments import VALUE_BYTES_MAX
from gossipsa.daemon.features.radius.capture import Datagram, capture
from gossipsa.daemon.features.radius.observer import Observer
from gossipsa.daemon.features.radius.packet import Attribute, Code, Packet, decode_packet, integer_attribute
from gossipsa.daemon.features.radius.servers import Server, plugin_settings
from gossipsa.daemon.features.radius.session import ATTRIBUTES_BYTES_MAX, Session
from gossipsa.identifiers import Endpoint, Secret
from gossipsa.wire.codec import encode
from gossipsa.wire.relayed import COUNT_MAX, Usage

SECRET = Secret(b"xyzzy5461")
SERVER = Server(host="radius", secret=SECRET, addresses=(ip_address("192.0.2.9"),))
AUTH, ACCT = SERVER.endpoints()
CHARON = Endpoint(ip_address("192.0.2.1"), 40_000)
SUBJECT = ((Attribute.USER_NAME, b"alice"), integer_attribute(Attribute.NAS_PORT, 7))


@given(st.lists(st.tuples(st.integers(0, 255), st.binary(max_size=253)), max_size=15), st.binary(max_size=4))
def test_a_packet_is_read_back_whatever_pads_it(attributes: list[tuple[int, bytes]], padding: bytes) -> None:
    packet = Packet(4, 9, bytes(16), tuple(attributes)).signed(SECRET)
    assert decode_packet(packet.encode() + padding) == packet
    assert packet.is_signed(SECRET)
    assert not packet.is_signed(SECRET + b"!")


def test_the_access_accept_of_rfc_2865_section_7_1_verifies() -> None:
    accept = bytes.fromhex("0200002686fe220e7624ba2a1005f6bf9b55e0b20606000000010f06000000000e06c0a80103")
    assert decode_packet(accept).is_signed(SECRET, bytes.fromhex("0f403f9473978057bd83d5cb98f4227a"))


def test_the_largest_session_fits_into_an_attachment() -> None:
    usage = Usage(bytes_in=COUNT_MAX, bytes_out=COUNT_MAX, packets_in=COUNT_MAX, packets_out=COUNT_MAX)
    assert len(encode(Session(attributes=bytes(ATTRIBUTES_BYTES_MAX), usage=usage))) <= VALUE_BYTES_MAX


def test_servers_are_read_as_charon_reads_them(tmp_path: Path) -> None:
    file = tmp_path / "strongswan.conf"
    file.write_text(r"""charon { plugins { eap-radius {
        accounting = yes
        accounting_interval = 10m
        port = 11812
        servers {
            spare { address = spare.example.org
                    secret = plain }
            main { address = 192.0.2.9
                   secret = "a \"#\\ b"
                   acct_port = 11813
                   preference = 5 }
            without_secret { address = 192.0.2.10 }
        } } } }""")
    plugin = plugin_settings(read_settings(file))
    assert (plugin.accounting, plugin.interval_s) == (True, 600)
    assert [(each.host, bytes(each.secret), each.auth_port, each.acct_port) for each in plugin.servers] == [
        ("192.0.2.9", b'a "#\\ b', 11812, 11813),
        ("spare.example.org", b"plain", 11812, 1813),
    ]
    assert "plain" not in repr(plugin)


@pytest.mark.parametrize("secret", [SECRET, Secret(b"another")])
def test_only_signed_packets_are_learned_from(secret: Secret) -> None:
    observer = Observer()
    observer.use([replace(SERVER, secret=secret)])
    request = Packet(Code.ACCESS_REQUEST, 3, b"r" * 16, SUBJECT)
    accept = Packet(Code.ACCESS_ACCEPT, 3, bytes(16), (integer_attribute(Attribute.SESSION_TIMEOUT, 60),))
    start = Packet(4, 4, bytes(16), (integer_attribute(Attribute.ACCT_STATUS_TYPE, 1), *SUBJECT))
    observer.hear(Datagram(CHARON, AUTH, request.encode()), now_s=0)
    observer.hear(Datagram(AUTH, CHARON, accept.signed(SECRET, request.authenticator).encode()), now_s=0)
    observer.hear(Datagram(CHARON, ACCT, start.signed(SECRET).encode()), now_s=0)
    learned = {port: (each.timeout_s, each.attributes) for port, each in observer.observations.items()}
    expected = {7: (60, b"\x01\x07alice\x05\x06" + struct.pack("!I", 7))}
    assert (learned, observer.unverified) == ((expected, 0) if secret == SECRET else ({}, 2))


@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
def test_only_the_servers_packets_are_captured(host: str) -> None:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM).close()
        server = socket.socket(family, socket.SOCK_DGRAM)
        server.bind((host, 0))
    except OSError as error:
        pytest.skip(f"needs a packet socket and {host}: {error}")
    heard: list[bytes] = []

    async def listen() -> None:
        endpoint = Endpoint(ip_address(host), server.getsockname()[1])
        async with trio.open_nursery() as nursery:
            await nursery.start(capture, frozenset({endpoint}), lambda each: heard.append(each.payload))
            client.sendto(b"other", client.getsockname())
            client.sendto(b"request", server.getsockname())
            server.sendto(b"response", client.getsockname())
            with trio.fail_after(30):
                while b"response" not in heard:  # noqa: ASYNC110
                    await trio.sleep(0.01)
            nursery.cancel_scope.cancel()

    with server, socket.socket(family, socket.SOCK_DGRAM) as client:
        client.bind((host, 0))
        trio.run(listen)
    assert b"request" in heard
    assert b"other" not in heard
