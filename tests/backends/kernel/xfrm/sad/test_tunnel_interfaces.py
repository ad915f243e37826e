"""Which interface belongs to which SAs.

Here pyroute2 says what a kernel would say. Real ones are in the lab (`route_based`).
"""

from ipaddress import IPv4Address
from typing import Any

import pytest
from pyroute2.netlink.rtnl.ifinfmsg import ifinfmsg

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.uapi import Mark
from gossipsa.backends.kernel.xfrm.sad.tunnel_interfaces import (
    Carrier,
    NoInterfaceError,
    TunnelInterface,
    decode_tunnel_interface,
    interface_for,
)
from tests.backends.kernel.samples import CLIENT, GATEWAY

_HEADER_BYTES = 16
_IFF_UP = 1


def decoded(
    name: str, kind: str, data: list[tuple[str, Any]], *, flags: int = _IFF_UP
) -> TunnelInterface | None:
    message = ifinfmsg()
    message["index"], message["flags"] = 9, flags
    linkinfo: dict[str, Any] = {"attrs": [("IFLA_INFO_KIND", kind)]}
    if data:
        linkinfo["attrs"].append(("IFLA_INFO_DATA", {"attrs": data}))
    message["attrs"] = [("IFLA_IFNAME", name), ("IFLA_LINKINFO", linkinfo)]
    message.encode()
    return decode_tunnel_interface(message.data, _HEADER_BYTES, len(message.data))


def carrier(*, mark: Mark | None = None, interface_id: int = 0) -> Carrier:
    return Carrier(SaId(1, CLIENT), GATEWAY, mark, interface_id)


def interfaces() -> list[TunnelInterface]:
    ends = [("IFLA_VTI_LOCAL", str(GATEWAY)), ("IFLA_VTI_REMOTE", "198.51.100.1")]
    found = [
        decoded("eth0", "dummy", []),
        decoded("ipsec7", "xfrm", [("IFLA_XFRM_IF_ID", 7)]),
        decoded("ipsec8", "xfrm", [("IFLA_XFRM_IF_ID", 8)], flags=0),
        decoded("other", "vti", [("IFLA_VTI_OKEY", 42), *ends]),
        decoded("vti42", "vti", [("IFLA_VTI_OKEY", 42), ends[0], ("IFLA_VTI_REMOTE", "0.0.0.0")]),
    ]
    return [interface for interface in found if interface is not None]


def test_interfaces_are_read_as_the_kernel_tells_of_them() -> None:
    assert [(each.name, each.number, each.is_up, each.interface_id, each.key) for each in interfaces()] == [
        ("ipsec7", 9, True, 7, 0),
        ("ipsec8", 9, False, 8, 0),
        ("other", 9, True, 0, 42),
        ("vti42", 9, True, 0, 42),
    ]
    assert interfaces()[3].local == GATEWAY
    assert interfaces()[2].remote == IPv4Address("198.51.100.1")


@pytest.mark.parametrize(
    ("carriers", "name"),
    [
        ([carrier(interface_id=7)], "ipsec7"),
        ([carrier(mark=Mark(42, 0xFFFFFFFF))], "vti42"),
        ([carrier(mark=Mark(2, 0x0F))], None),
        ([carrier(mark=Mark(10, 0x0F))], "vti42"),
        ([carrier(mark=Mark(5, 0xFFFFFFFF))], None),
        ([carrier(), carrier()], None),
        ([], None),
    ],
)
def test_sas_belong_to_the_interface_that_finds_them(carriers: list[Carrier], name: str | None) -> None:
    interface = interface_for(carriers, interfaces())
    assert (interface.name if interface else None) == name


@pytest.mark.parametrize(
    ("carriers", "reason"),
    [
        ([carrier(interface_id=9)], "no XFRM interface has the if_id 9 of the client's SAs"),
        ([carrier(interface_id=8)], "interface ipsec8, which the client's SAs use, is down"),
        (
            [carrier(interface_id=7), carrier()],
            "the client's SAs belong to several interfaces (ipsec7, none)",
        ),
    ],
)
def test_sas_without_one_way_are_refused(carriers: list[Carrier], reason: str) -> None:
    with pytest.raises(NoInterfaceError) as refused:
        interface_for(carriers, interfaces())
    assert str(refused.value) == reason
