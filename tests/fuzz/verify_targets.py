"""What failover drills read: captured packets."""

from collections.abc import Iterator
from functools import partial
from ipaddress import ip_address

from gossipsa.backends.packets.ip import ICMP, Packet, decode_ip
from gossipsa.daemon.features.drills.packets import (
    REDIRECT,
    TOKENS,
    build_discard,
    build_request,
    decode_packet,
    decode_redirect,
)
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
    router, client = ip_address("10.0.0.1"), _ADDRESSES[0]
    redirect = bytes([REDIRECT, 1, 0, 0]) + router.packed + build_discard(router, client)
    yield Target(
        name="icmp-redirect",
        run=partial(decode_redirect, destination=client),
        refuses=(),
        seeds=(Packet(router, router, ICMP[4], redirect).encode(checksum_at=2),),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_redirect),),
    )
