"""What rtnetlink says about links, addresses, routes, rules and neighbours."""

from collections.abc import Iterator
from functools import partial
from socket import AF_INET

from gossipsa.backends.netlink.addresses import decode_address
from gossipsa.backends.netlink.framing import NetlinkFormatError, split_payload
from gossipsa.backends.netlink.links import decode_link_state
from gossipsa.backends.netlink.neighbours import decode_neighbour
from gossipsa.backends.netlink.routes import decode_next_hop, decode_route
from gossipsa.backends.netlink.rules import decode_rule
from tests.fuzz.target import Target, name_of

_HEADER = bytes([AF_INET, 24, 24, 0, 254, 4, 0, 1, 0, 0, 0, 0])
# Two addresses, an interface, a gateway, a table and a rule's protocol.
_ATTRIBUTES = bytes.fromhex(
    "08000100 0a630100  08000200 0a630100  08000400 02000000  "
    "08000500 c0000201  08000f00 fe000000  05001500 02000000"
)
_SEEDS = {
    **dict.fromkeys((decode_route, decode_next_hop, decode_rule, decode_neighbour), _HEADER + _ATTRIBUTES),
    decode_address: _HEADER[:8] + _ATTRIBUTES,
    decode_link_state: bytes(16) + bytes.fromhex("08002300 02000000"),
}


def targets() -> Iterator[Target]:
    for decode, seed in _SEEDS.items():
        yield Target(
            name=f"rtnetlink-{decode.__name__}",
            run=partial(_whole, decode),
            refuses=(NetlinkFormatError,),
            seeds=(seed,),
            input_bytes_max=4096,
            covers=(name_of(decode), name_of(split_payload)),
            # pyroute2 makes several objects for each attribute.
            growth=256 if decode is decode_neighbour else 64,
        )


def _whole(decode, data: bytes) -> object:
    return decode(memoryview(data), 0, len(data))
