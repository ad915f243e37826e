"""What gossipsa's own encoders and decoders do, done with pyroute2: the reference for tests and benchmark."""

from ipaddress import ip_address, ip_network
from socket import AF_INET, AF_INET6

from pyroute2.netlink import NLA_F_NESTED, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST, rtnl
from pyroute2.netlink.nfnetlink.nfctsocket import IPS_ASSURED, IPS_CONFIRMED, IPS_SEEN_REPLY, nfct_msg
from pyroute2.netlink.rtnl.fibmsg import fibmsg
from pyroute2.netlink.rtnl.ifaddrmsg import ifaddrmsg
from pyroute2.netlink.rtnl.rtmsg import RTNH_F_LINKDOWN, rtmsg

from gossipsa.backends.kernel.xfrm.codec.messages import MESSAGE_CLASSES
from gossipsa.backends.netlink.addresses import AddressEntry
from gossipsa.backends.netlink.routes import TableRoute
from gossipsa.backends.netlink.rules import Rule
from gossipsa.core.model.flows import ICMP, TCP, UDP, addresses_of

_FAMILIES = {4: AF_INET, 6: AF_INET6}
_UNSPECIFIED = {AF_INET: "0.0.0.0", AF_INET6: "::"}


def encode_route(route, *, present):
    network = route.destination
    fields = {
        "family": _FAMILIES[network.version],
        "dst_len": network.prefixlen,
        "proto": route.protocol,
        "type": rtnl.rt_type["unicast"],
    }
    attributes = [("RTA_DST", str(network[0])), ("RTA_TABLE", route.table), ("RTA_PRIORITY", route.metric)]
    if not present:
        return _encoded(rtmsg, rtnl.RTM_DELROUTE, 0, attributes, scope=rtnl.rt_scope["nowhere"], **fields)
    attributes.append(("RTA_OIF", route.interface))
    optional = {"RTA_GATEWAY": route.gateway, "RTA_PREFSRC": route.source}
    attributes += [(name, str(address)) for name, address in optional.items() if address]
    scope = rtnl.rt_scope["universe" if route.gateway or network.version == 6 else "link"]
    return _encoded(rtmsg, rtnl.RTM_NEWROUTE, NLM_F_CREATE | NLM_F_REPLACE, attributes, scope=scope, **fields)


def encode_lookup(address, *, flags=0):
    fields = {"family": _FAMILIES[address.version], "dst_len": address.max_prefixlen, "flags": flags}
    return _encoded(rtmsg, rtnl.RTM_GETROUTE, 0, [("RTA_DST", str(address))], **fields)


def encode_address(entry):
    return _encoded(
        ifaddrmsg,
        rtnl.RTM_NEWADDR,
        0,
        [
            ("IFA_ADDRESS", str(entry.peer)),
            ("IFA_LOCAL", str(entry.address)),
            ("IFA_RT_PRIORITY", entry.metric),
        ],
        family=_FAMILIES[entry.address.version],
        prefixlen=entry.prefix_bits,
        flags=entry.flags,
        scope=rtnl.rt_scope["universe" if entry.is_global else "link"],
        index=entry.interface,
    )


def encode_xfrm(message_type, body, attributes):
    return _encoded(MESSAGE_CLASSES[message_type], message_type, 0, attributes, body=body)


def encode_creation(flow, timeouts_s, *, snat=None):
    """Create the entry of an answered flow, given as it would be without NAT."""
    protocol, version = flow.original[0], ip_address(addresses_of(flow.original)[0]).version
    attributes = [_tuple("CTA_TUPLE_ORIG", flow.original), _tuple("CTA_TUPLE_REPLY", flow.reply)]
    if snat:
        port = _nested("CTA_NAT_PROTO", ("CTA_PROTONAT_PORT_MIN", snat[1]))
        attributes.append(_nested("CTA_NAT_SRC", (f"CTA_NAT_V{version}_MINIP", str(snat[0])), port))
    attributes += [
        ("CTA_STATUS", IPS_CONFIRMED | IPS_SEEN_REPLY | IPS_ASSURED),
        ("CTA_TIMEOUT", timeouts_s[protocol, flow.tcp_state]),
        ("CTA_MARK", flow.mark),
    ]
    if protocol == TCP:
        flags = [(f"CTA_PROTOINFO_TCP_FLAGS_{way}", (0x0A, 0x0A)) for way in ("ORIGINAL", "REPLY")]
        tcp = _nested("CTA_PROTOINFO_TCP", ("CTA_PROTOINFO_TCP_STATE", flow.tcp_state), *flags)
        attributes.append(_nested("CTA_PROTOINFO", tcp))
    return _encoded(nfct_msg, 0x100, NLM_F_CREATE | NLM_F_EXCL, attributes, nfgen_family=_FAMILIES[version])


def decode_route(data):
    route = decoded(rtmsg, data)
    source, gateway = route.get_attr("RTA_PREFSRC"), route.get_attr("RTA_GATEWAY")
    return TableRoute(
        route.get_attr("RTA_TABLE"),
        ip_network((route.get_attr("RTA_DST", _UNSPECIFIED[route["family"]]), route["dst_len"])),
        route.get_attr("RTA_OIF", 0),
        route.get_attr("RTA_PRIORITY", 0),
        source and ip_address(source),
        gateway and ip_address(gateway),
        route["proto"],
        bool(route["flags"] & RTNH_F_LINKDOWN),
    )


def decode_rule(data):
    rule = decoded(fibmsg, data)
    return Rule(
        rule.get_attr("FRA_PRIORITY"),
        rule.get_attr("FRA_TABLE"),
        ip_network((rule.get_attr("FRA_SRC", _UNSPECIFIED[rule["family"]]), rule["src_len"])),
        rule.get_attr("FRA_SUPPRESS_PREFIXLEN"),
        rule.get_attr("FRA_IIFNAME") == "lo",
        bool(rule["flags"] & 2),  # FIB_RULE_INVERT
    )


def decode_address(data):
    entry = decoded(ifaddrmsg, data)
    peer = entry.get_attr("IFA_ADDRESS")
    return AddressEntry(
        entry["index"],
        ip_address(entry.get_attr("IFA_LOCAL", peer)),
        ip_address(peer),
        entry["prefixlen"],
        entry["flags"],
        entry["scope"] == rtnl.rt_scope["universe"],
        entry.get_attr("IFA_RT_PRIORITY", 0),
    )


def decoded(kind, data):
    message = kind(data)
    message.decode()
    return message


def _encoded(kind, message_type, flags, attributes, /, **fields):
    message = kind()
    message.update(fields, attrs=list(attributes))
    message["header"].update(type=message_type, flags=NLM_F_REQUEST | flags)
    message.encode()
    return message.data


def _tuple(name, packed):
    source, destination = map(ip_address, addresses_of(packed))
    protocol, first = packed[0], int.from_bytes(packed[-4:-2])
    if protocol in (TCP, UDP):
        ports = [("CTA_PROTO_SRC_PORT", first), ("CTA_PROTO_DST_PORT", int.from_bytes(packed[-2:]))]
    else:
        icmp = "CTA_PROTO_ICMP" if protocol == ICMP else "CTA_PROTO_ICMPV6"
        ports = [(f"{icmp}_ID", first), (f"{icmp}_TYPE", packed[-2]), (f"{icmp}_CODE", packed[-1])]
    ip = f"CTA_IP_V{source.version}"
    addresses = _nested("CTA_TUPLE_IP", (f"{ip}_SRC", str(source)), (f"{ip}_DST", str(destination)))
    return _nested(name, addresses, _nested("CTA_TUPLE_PROTO", ("CTA_PROTO_NUM", protocol), *ports))


def _nested(name, *attributes):
    return name, {"attrs": list(attributes)}, NLA_F_NESTED
