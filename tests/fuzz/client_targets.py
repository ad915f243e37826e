"""What the helper beside a client reads: answers of gateways, its configuration, and its own report."""

import os
from collections.abc import Callable, Iterator
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path

import msgspec

from gossipsa.agent.connection import Connection
from gossipsa.agent.pinhole_keeper import PinholeKeeper, StandbyList
from gossipsa.agent.report import ClientReport, ConnectionReport, read_report
from gossipsa.agent.settings import load_client_settings
from gossipsa.core.model.pinhole_datagrams import (
    PinholeKeepalive,
    decode_answer,
    decode_keepalive,
    encode_answer,
    encode_keepalive,
)
from gossipsa.errors import ConfigurationError
from gossipsa.identifiers import Endpoint
from gossipsa.ikev2.header import MESSAGE_BYTES_MAX
from gossipsa.ipsec.security_association import IkeSpis
from tests.fuzz.memory_files import directory
from tests.fuzz.target import Syntax, Target, name_of

_FILE_BYTES_MAX = 64 << 10
_GATEWAY = Endpoint(IPv4Address("192.0.2.1"), 4500)
_KEEPALIVE = PinholeKeepalive(IkeSpis(b"initiate", b"respond!"), 7)
_ANSWER = encode_answer(_KEEPALIVE, (IPv4Address("192.0.2.7"), IPv6Address("2001:db8::7")))
_REPORT = ClientReport(
    connections=(ConnectionReport(name="work", gateway="192.0.2.1", others=(), answer=StandbyList.GIVEN),)
)


def targets() -> Iterator[Target]:
    keeper = PinholeKeeper()
    local = Endpoint(IPv4Address("10.0.0.2"), 4500)
    keeper.see([Connection(name="work", local=local, gateway=_GATEWAY, keepalive=_KEEPALIVE)])
    list(keeper.take_due(0))
    yield Target(
        name="knocks",
        run=lambda data: (decode_keepalive(data), decode_answer(data), keeper.hear(_GATEWAY, data)),
        refuses=(),
        seeds=(encode_keepalive(_KEEPALIVE), _ANSWER),
        input_bytes_max=MESSAGE_BYTES_MAX,
        covers=(name_of(decode_keepalive), name_of(decode_answer), name_of(PinholeKeeper.hear)),
    )
    for name, read, seed in (
        ("client-configuration", load_client_settings, b'gateways = ["vpn2.example.net"]\nport = 4500\n'),
        ("client-report", lambda file: read_report(file, now_s=1.0), msgspec.json.encode(_REPORT)),
    ):
        yield Target(
            name=name,
            run=_of_file(name, read),
            refuses=(ConfigurationError,),
            seeds=(seed,),
            input_bytes_max=_FILE_BYTES_MAX,
            covers=(name_of(load_client_settings), name_of(read_report)),
            syntax=Syntax.TEXT,
            growth=3_000,
        )


def _of_file(name: str, read: Callable[[Path], object]) -> Callable[[bytes], object]:
    def run(data: bytes) -> object:
        file = directory() / f"{name}-{os.getpid()}"
        file.write_bytes(data)
        return read(file)

    return run
