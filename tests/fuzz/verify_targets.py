"""What failover drills read: captured packets."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from ipaddress import ip_address

from gossipsa.backends._packets.ip import decode_ip
from gossipsa.daemon._features.verify.packets import TOKENS, build_request, decode_packet
from gossipsa.identifiers import Endpoint
from tests.fuzz.target import Target, name_of

_BYTES_MAX = 2_048
_TOKEN = TOKENS[0]
_ADDRESSES = (ip_address("10.99.1.0"), ip_address("fd99::"))


def targets() -> Iterator[Target]:
    yield Target(
        name="drill-packet",
        run=partial(decode_packet, token=_TOKEN),
        refuses=(),
        seeds=tuple(
            build_request(each, Endpoint(each, port), _TOKEN) for each in _ADDRESSES for port in (0, 80)
        ),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_packet), name_of(decode_ip)),
    )
