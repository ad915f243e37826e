"""gossipsa's own encoders and decoders agree with pyroute2's."""

from ipaddress import ip_network

from hypothesis import given
from hypothesis import strategies as st
from pyroute2.netlink.nfnetlink.nfctsocket import nfct_msg

from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    Algorithm,
    Mark,
    ReplayStateEsn,
    UserSaInfo,
    XfrmMessageType,
)
from gossipsa.backends.netlink.addresses import AddressEntry, decode_address
from gossipsa.backends.netlink.framing import HEADER
from gossipsa.backends.netlink.routes import (
    TableRoute,
    decode_next_hop,
    decode_route,
    encode_lookup,
    encode_route,
)
from gossipsa.backends.netlink.rules import Rule, decode_rule, encode_rule
from gossipsa.core.model.flows import ICMP, ICMPV6, TCP, UDP
from gossipsa.daemon.features.conntrack.messages import decode_flow, encode_creation
from tests.backends.netlink import by_pyroute2
from tests.flow_samples import flow

U8, U16, U32 = (st.integers(0, 2**bits - 1) for bits in (8, 16, 32))
VERSION = st.shared(st.sampled_from((4, 6)))
ADDRESS = VERSION.flatmap(lambda version: st.ip_addresses(v=version))
PREFIX_BITS = VERSION.flatmap(lambda version: st.integers(0, 32 if version == 4 else 128))
NETWORK = st.builds(lambda address, bits: ip_network((address, bits), strict=False), ADDRESS, PREFIX_BITS)
ROUTE = st.builds(
    TableRoute, U32, NETWORK, U32, U32, st.none() | ADDRESS, st.none() | ADDRESS, U8, st.just(False)
)
PROTOCOL = VERSION.flatmap(lambda version: st.sampled_from((TCP, UDP, ICMP if version == 4 else ICMPV6)))
ALGORITHM = st.builds(Algorithm, st.just(b"cbc(aes)"), st.binary(max_size=67), U8)
XFRM_ATTRIBUTES = {
    "XFRMA_ALG_CRYPT": ALGORITHM,
    "XFRMA_SA_DIR": U8,
    "XFRMA_ALG_AEAD": ALGORITHM,
    "XFRMA_MARK": st.builds(Mark, U32, U32),
    "XFRMA_REPLAY_ESN_VAL": st.lists(U32, max_size=4).map(lambda words: ReplayStateEsn(tuple(words))),
    "XFRMA_IF_ID": U32,
}


def read(decode, message):
    return decode(memoryview(message), HEADER.size, len(message))


@given(ROUTE, st.booleans())
def test_routes_are_encoded_alike(route, present):
    assert encode_route(route, present=present) == by_pyroute2.encode_route(route, present=present)


@given(ROUTE)
def test_routes_are_decoded_alike(route):
    message = by_pyroute2.encode_route(route, present=True)
    assert read(decode_route, message) == by_pyroute2.decode_route(message) == route
    assert read(decode_next_hop, message) == (route.interface, route.gateway)


@given(ADDRESS)
def test_lookups_are_encoded_alike(address):
    assert encode_lookup(address) == by_pyroute2.encode_lookup(address)
    flags = 0x3000 if address.version == 4 else 0x2000
    assert encode_lookup(address, tells_route=True) == by_pyroute2.encode_lookup(address, flags=flags)


@given(st.builds(Rule, U32, U32, NETWORK, st.none() | PREFIX_BITS, st.booleans()))
def test_rules_are_decoded_alike(rule):
    message = encode_rule(rule, present=True)
    assert read(decode_rule, message) == by_pyroute2.decode_rule(message) == rule


@given(st.builds(AddressEntry, U32, ADDRESS, ADDRESS, PREFIX_BITS, U8, st.booleans(), U32))
def test_addresses_are_decoded_alike(entry):
    message = by_pyroute2.encode_address(entry)
    assert read(decode_address, message) == by_pyroute2.decode_address(message) == entry


@given(U32, U32, st.fixed_dictionaries({}, optional=XFRM_ATTRIBUTES))
def test_sas_are_encoded_alike(spi, reqid, attributes):
    arguments = XfrmMessageType.NEWSA, UserSaInfo(spi=spi.to_bytes(4), reqid=reqid), list(attributes.items())
    assert encode(*arguments) == by_pyroute2.encode_xfrm(*arguments)


@given(st.tuples(ADDRESS, ADDRESS, U16), PROTOCOL, st.none() | st.tuples(ADDRESS, U16), U32, U32)
def test_connections_are_encoded_and_decoded_alike(ends, protocol, snat, mark, timeout_s):
    plain, translated = (flow(*ends, protocol=protocol, mark=mark, snat=each) for each in (None, snat))
    timeouts_s = {(protocol, plain.tcp_state): timeout_s}
    theirs = by_pyroute2.encode_creation(plain, timeouts_s, snat=None if plain == translated else snat)
    ours = encode_creation(translated, timeouts_s)
    # Not byte for byte: pyroute2 leaves out the optional flag NLA_F_NESTED below the first level.
    assert by_pyroute2.decoded(nfct_msg, ours).dump() == by_pyroute2.decoded(nfct_msg, theirs).dump()
    assert read(decode_flow, theirs) == plain
