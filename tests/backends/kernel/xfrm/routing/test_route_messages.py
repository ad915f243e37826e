"""Requests about routes, byte for byte as pyroute2 makes them."""

import ipaddress

import pytest
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from gossipsa.backends.kernel.xfrm.routing.routes import RTM_DELROUTE, RTM_NEWROUTE, NextHop, Routes
from gossipsa.backends.netlink.sockets import RequestSocket

REPLACE = 0x501


def made_by_pyroute2(message_type, flags, fields, attributes):
    message = rtmsg()
    message["header"]["type"] = message_type
    message["header"]["flags"] = flags
    message.update(fields)
    message["attrs"] = attributes
    message.encode()
    return message.data


@pytest.mark.parametrize(
    ("destination", "gateway", "scope"),
    [
        ("10.99.0.7", "192.0.2.1", 0),
        ("10.99.0.0/16", None, 253),
        ("2001:db8::7", "192.0.2.1", 0),
        ("2001:db8:7::/48", "fe80::1", 0),
    ],
)
def test_routes_are_asked_for_as_pyroute2_does(destination, gateway, scope):
    network = ipaddress.ip_network(destination)
    hop = None if gateway is None else ipaddress.ip_address(gateway)
    routes = Routes(object.__new__(RequestSocket), protocol=118, table=1000, metric=7)
    fields = {
        "family": 2 if network.version == 4 else 10,
        "dst_len": network.prefixlen,
        "proto": 118,
        "type": 1,
    }
    attributes = [("RTA_DST", str(network.network_address)), ("RTA_TABLE", 1000), ("RTA_PRIORITY", 7)]

    deletion = made_by_pyroute2(RTM_DELROUTE, 1, {**fields, "scope": 255}, attributes)
    assert routes._encode(RTM_DELROUTE, network, None) == deletion
    attributes.append(("RTA_OIF", 3))
    if hop is not None and hop.version == network.version:
        attributes.append(("RTA_GATEWAY", gateway))
    addition = made_by_pyroute2(RTM_NEWROUTE, REPLACE, {**fields, "scope": scope}, attributes)
    assert routes._encode(RTM_NEWROUTE, network, NextHop(3, hop)) == addition
