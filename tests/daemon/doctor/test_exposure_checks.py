"""Whether firewall rules, read as text, keep clients from the metadata service and the mesh port."""

import re

import pytest
from msgspec.structs import replace

from gossipsa.daemon.doctor.exposure_checks import check_exposure
from gossipsa.daemon.doctor.firewall_rules import iptables_hooks, nft_hooks
from gossipsa.findings import GatewayDigest
from tests.daemon.doctor.test_mesh_checks import ALIVE
from tests.lab.acceptance.manual import read_page

FULL_TUNNEL = GatewayDigest(
    unix_s=0, pools={"p": "10.10.10.0/24"}, local_selectors=("0.0.0.0-255.255.255.255",)
)
ACCEPT = "-A FORWARD -s 10.10.10.0/24 -m policy --dir in --pol ipsec -j ACCEPT"
LINK_LOCAL = "-A FORWARD -d 169.254.0.0/16 -j DROP"
TCP, UDP = (f"-A FORWARD -p {each} -m {each} --dport 7946 -j DROP" for each in ("tcp", "udp"))
NAT = "*nat\n-A POSTROUTING -o eth0 -j MASQUERADE\n"
BOTH = ["link-local", "mesh port"]


def exposed(iptables, *, nft="", digest=FULL_TUNNEL):
    hooks = [*iptables_hooks(iptables, program="iptables", version=4), *nft_hooks(nft)]
    findings = check_exposure(hooks, digest, [replace(ALIVE, address="198.51.100.20:7946")])
    return [re.search("|".join(BOTH), each.cause)[0] for each in findings]


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ([ACCEPT], BOTH),
        ([LINK_LOCAL, TCP, UDP, ACCEPT], []),
        ([ACCEPT, LINK_LOCAL, TCP, UDP], BOTH),
        ([LINK_LOCAL, TCP, ACCEPT], ["mesh port"]),
        (["-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT"], []),
        (["-A FORWARD -p tcp -m multiport --dports 80,443 -j ACCEPT"], ["link-local"]),
        (["-A FORWARD -i docker0 -j DROP", ACCEPT], BOTH),
        (["-A FORWARD -j vpn", ACCEPT, LINK_LOCAL.replace("FORWARD", "vpn")], ["mesh port"]),
        (["-A FORWARD -j vpn", ACCEPT, "-A vpn -j RETURN", "-A vpn -j DROP"], BOTH),
    ],
)
def test_rules_count_in_their_order(rules, expected):
    assert exposed("\n".join(["*filter", ":FORWARD DROP [0:0]", *rules, NAT])) == expected


def test_nftables_rules_are_understood():
    rules = (
        "type filter hook forward priority filter; policy accept;",
        "ip daddr 169.254.0.0/16 counter drop",
        "meta l4proto { tcp, udp } th dport 7946 drop",
    )
    assert exposed(NAT, nft="table inet vpn {\n\tchain forward {\n" + "\n".join(rules) + "\n\t}\n}\n") == []


def test_only_what_a_client_can_reach_as_the_gateway_is_reported():
    assert exposed("") == ["link-local"]
    assert exposed(NAT, digest=replace(FULL_TUNNEL, local_selectors=("10.0.0.0-10.0.255.255",))) == []


def test_cloud_page_closes_both():
    steps = [
        step
        for each in read_page("../examples/addresses/cloud", ("north", "south")).values()
        for step in each
    ]
    file, edit = [each for each in steps if each.host == "north" and "rules.v4" in getattr(each, "path", "")]
    assert exposed(file.text) == BOTH
    assert exposed(edit.apply(file.text)) == []
