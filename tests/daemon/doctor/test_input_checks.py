"""A firewall that keeps clients from a service address on only one of its gateways."""

from ipaddress import ip_address

import pytest

from gossipsa.daemon.doctor.comparison import compare
from gossipsa.daemon.doctor.firewall_rules import iptables_hooks, nft_hooks
from gossipsa.daemon.doctor.input_checks import closed_ports, doubtful_ports
from gossipsa.findings import GatewayDigest

ADDRESS = "192.0.2.100"
IKE, NAT, ESP = ALL = ("UDP port 500", "UDP port 4500", "ESP")
USUAL = """:INPUT DROP [0:0]
-A INPUT -i lo -j ACCEPT
-A INPUT -i eth1 -j ACCEPT
-A INPUT -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A INPUT -p icmp -j ACCEPT
-A INPUT -p udp -m udp --sport 67 --dport 68 -j ACCEPT
-A INPUT -m policy --dir in --pol ipsec -j ACCEPT
-A INPUT -s 192.0.2.0/24 -j ACCEPT
"""


def closed(hooks):
    return closed_ports(list(hooks), {ip_address(ADDRESS): "eth0"}, (500, 4500))[ADDRESS]


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ("", ()),
        ("-A INPUT ! -s 192.0.2.0/24 -i eth0 -j DROP", ALL),
        ("-A INPUT -i eth+ -p udp -m udp --dport 500 -j REJECT --reject-with icmp-port-unreachable", (IKE,)),
        ("-A INPUT -i eth1 -j DROP", ()),
        ("-A INPUT ! -i eth0 -j DROP", ()),
        ("-A INPUT -p udp -m udp ! --dport 53 -j DROP", ()),
        ("-A INPUT -m set --match-set bad src -j DROP", ()),
        ("-A FORWARD -j DROP", ()),
        (USUAL, ALL),
        (f"{USUAL}-A INPUT -p udp -m multiport --dports 500,4500 -j ACCEPT", (ESP,)),
        (f"{USUAL}-A INPUT -p udp -m udp --dport 500:4500 -j ACCEPT\n-A INPUT -p esp -j ACCEPT", ()),
        (f"{USUAL}-A INPUT -d 192.0.2.10/32 -j ACCEPT", ALL),
    ],
)
def test_only_what_iptables_is_certain_to_drop_counts(rules, expected):
    text = f"*filter\n{rules}\nCOMMIT\n"
    assert closed(iptables_hooks(text, program="iptables", version=4, is_input=True)) == expected


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ('iifname { "lo", "eth1" } accept', ALL),
        ('iifname != "eth1" accept', ()),
        ("iifname @trusted accept", ()),
        ("udp dport { 53, 4500 } accept", (IKE, ESP)),
        ("ip protocol esp accept", (IKE, NAT)),
        ("meta l4proto { udp, esp } accept", ()),
    ],
)
def test_nftables_rules_are_understood(rule, expected):
    chain = f"\tchain input {{\n\t\ttype filter hook input priority filter; policy drop;\n\t\t{rule}\n\t}}"
    assert closed(nft_hooks(f"table inet filter {{\n{chain}\n}}\n", is_input=True)) == expected


def test_only_a_difference_between_gateways_of_one_address_is_a_problem():
    def blamed(ours, theirs):
        digests = {"a": GatewayDigest(unix_s=0, closed=ours), "b": GatewayDigest(unix_s=0, closed=theirs)}
        return [(each.gateway, each.severity) for each in compare(digests, own="a")]

    assert blamed({ADDRESS: (ESP,)}, {ADDRESS: ALL}) == [("b", "problem")]
    assert not blamed({ADDRESS: ALL}, {ADDRESS: ALL})
    assert not blamed({}, {ADDRESS: ALL})


OPEN = "udp dport { 500, 4500 } accept"


def with_rules(*rules, ignored=()):
    body = "".join(
        f"\t\t{each}\n" for each in ("type filter hook input priority filter; policy drop;", *rules)
    )
    hooks = list(nft_hooks(f"table inet filter {{\n\tchain input {{\n{body}\t}}\n}}\n", is_input=True))
    facts = hooks, {ip_address(ADDRESS): "eth0"}, (500, 4500)
    return GatewayDigest(
        unix_s=0, closed=closed_ports(*facts), doubtful=doubtful_ports(*facts), ignored=ignored
    )


@pytest.mark.parametrize(
    ("rules", "severities"),
    [
        ((), ["problem"]),
        ((OPEN, "ip saddr @backup accept"), []),
        (("ct status dnat accept",), ["warning"]),
        (('iifname vmap { "eth0" : jump outside, "lo" : accept }',), ["warning"]),
        (("meta l4proto . th dport @services accept",), ["warning"]),
    ],
)
def test_only_a_certain_difference_is_a_problem_and_any_can_be_acknowledged(rules, severities):
    sound = with_rules("ct state invalid drop", OPEN)
    found = compare({"a": sound, "b": with_rules(*rules)}, own="a")
    assert [(each.gateway, each.severity) for each in found] == [("b", each) for each in severities]
    assert not list(compare({"a": sound, "b": with_rules(*rules, ignored=("input rules",))}, own="a"))
