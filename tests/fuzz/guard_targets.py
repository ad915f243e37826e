"""What the guards read: client networks from other gateways and from disk, and routes and rules."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from socket import AF_INET

from gossipsa.backends.guards.formats import decode_answer, decode_saved
from gossipsa.backends.kernel.xfrm.netlink import NetlinkFormatError
from gossipsa.backends.kernel.xfrm.routing_messages import decode_route, decode_rule
from tests.fuzz.target import Syntax, Target, name_of

_BYTES_MAX = 4096
_TEXTS = {
    decode_answer: b'{"home":"a","networks":["10.99.1.0/24","fd00::/112"]}',
    decode_saved: b'{"homes":{"a":{"published":["10.99.1.0/24"],"seen":["fd00::/112"],"guarded":true}}}',
}
# A header for 10.99.1.0/24, and the attributes for destination, source and a rule's protocol.
_NETLINK = bytes([AF_INET, 24, 24, 0, 254, 4, 0, 1, 0, 0, 0, 0]) + bytes.fromhex(
    "08000100 0a630100  08000200 0a630100  05001500 02000000"
)


def targets() -> Iterator[Target]:
    for decode, seed in _TEXTS.items():
        yield Target(
            name=f"guards-{decode.__name__}",
            run=decode,
            refuses=(ValueError,),
            seeds=(seed,),
            input_bytes_max=_BYTES_MAX,
            covers=(name_of(decode),),
            syntax=Syntax.TEXT,
        )
    for decode in (decode_route, decode_rule):
        yield Target(
            name=f"guards-{decode.__name__}",
            run=partial(_whole, decode),
            refuses=(NetlinkFormatError,),
            seeds=(_NETLINK,),
            input_bytes_max=_BYTES_MAX,
            covers=(name_of(decode),),
        )


def _whole(decode, data: bytes) -> object:
    return decode(memoryview(data), 0, len(data))
