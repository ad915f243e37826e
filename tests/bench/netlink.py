"""Times gossipsa's own netlink encoders and decoders against pyroute2's, on the same messages."""

import time
import timeit
from collections.abc import Callable, Iterator
from functools import partial
from ipaddress import ip_address, ip_network

from rich.table import Table

from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.uapi import Algorithm, ReplayStateEsn, UserSaInfo, XfrmMessageType
from gossipsa.backends.netlink.addresses import AddressEntry, decode_address
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.backends.netlink.routes import TableRoute, decode_route, encode_lookup, encode_route
from gossipsa.backends.netlink.rules import Rule, decode_rule, encode_rule
from gossipsa.core.model.flows import TCP, TCP_ESTABLISHED
from gossipsa.daemon.features.conntrack.messages import encode_creation
from tests.backends.netlink import by_pyroute2
from tests.flow_samples import flow

_CALLS = 500
_Call = Callable[[], object]


def netlink_table() -> Table:
    table = Table("Message", "gossipsa", "pyroute2", "Ratio", title="Netlink: processor time per message")
    for name, *calls in _cases():
        ours, theirs = (
            min(timeit.repeat(call, timer=time.process_time, number=_CALLS)) / _CALLS * 1e6 for call in calls
        )
        table.add_row(name, f"{ours:.1f} µs", f"{theirs:.0f} µs", f"{theirs / ours:.0f}")
    return table


def _cases() -> Iterator[tuple[str, _Call, _Call]]:
    address, network = ip_address("192.0.2.1"), ip_network("10.99.0.7")
    route = TableRoute(254, network, interface=2, metric=100, gateway=address)
    attributes = [
        ("XFRMA_ALG_AEAD", Algorithm(b"rfc4106(gcm(aes))", bytes(20), 128)),
        ("XFRMA_REPLAY_ESN_VAL", ReplayStateEsn((0, 0))),
    ]
    connection = flow(network[0], address), {(TCP, TCP_ESTABLISHED): 3_600}
    for name, ours, theirs, arguments in (
        ("an SA", encode, by_pyroute2.encode_xfrm, (XfrmMessageType.NEWSA, UserSaInfo(), attributes)),
        (
            "a route",
            partial(encode_route, present=True),
            partial(by_pyroute2.encode_route, present=True),
            (route,),
        ),
        ("a route lookup", encode_lookup, by_pyroute2.encode_lookup, (address,)),
        ("a connection", encode_creation, by_pyroute2.encode_creation, connection),
    ):
        yield f"Encode {name}", partial(ours, *arguments), partial(theirs, *arguments)
    entry = AddressEntry(2, address, address, 24, 0, True, 0)
    for name, ours, theirs, message in (
        ("a route", decode_route, by_pyroute2.decode_route, encode_route(route, present=True)),
        ("a rule", decode_rule, by_pyroute2.decode_rule, encode_rule(Rule(1, 2, network), present=True)),
        ("an address", decode_address, by_pyroute2.decode_address, by_pyroute2.encode_address(entry)),
    ):
        yield f"Decode {name}", partial(ours, message, HEADER.size, len(message)), partial(theirs, message)
