"""Stateful rules and NAT whose state a failover would lose."""

import pytest

from gossipsa.daemon.doctor.firewall_rules import iptables_hooks, nft_hooks
from gossipsa.daemon.features.conntrack.checks import check_connections, check_tracking_events, compare_nat
from gossipsa.findings import GatewayDigest

_NAT = {"192.0.2.100": ("192.0.2.110", "2001:db8::110")}
_SELECTORS = ("0.0.0.0-255.255.255.255", "10.0.0.0-10.0.255.255", "198.18.0.0-198.18.0.255")


def _digest(**fields) -> GatewayDigest:
    usual = {"pools": {"p": "10.10.1.0/24"}, "replicates_connections": True, "nat": _NAT}
    usual |= {"local_selectors": _SELECTORS, "ike_ports": (500, 4500)}
    return GatewayDigest(unix_s=0, charon_version="6.0.1", **usual | fields)


def _causes(rule: str, other: GatewayDigest | None = None) -> list[str]:
    if rule.startswith("-A"):
        table = "nat" if "ROUTING" in rule else "filter"
        hooks = iptables_hooks(f"*{table}\n{rule}\nCOMMIT\n", program="iptables", version=4)
    else:
        hook = "filter hook forward" if "accept" in rule else "nat hook postrouting"
        hook = "nat hook prerouting" if "dnat" in rule or "redirect" in rule else hook
        hooks = nft_hooks(
            f"table inet t {{\n\tchain c {{\n\t\ttype {hook} priority 0;\n\t\t{rule}\n\t}}\n}}\n"
        )
    gateways = {"a": _digest(service_addresses=("192.0.2.100",)), "b": other or _digest()}
    found = check_connections(hooks, gateways, own="a", catch_all_links=["vti1"])
    return [each.cause for each in found]


@pytest.mark.parametrize(
    ("rule", "is_lost"),
    [
        ("-A POSTROUTING -s 10.10.0.0/16 -o eth0 -j MASQUERADE", True),
        ("-A POSTROUTING -o eth0 -j SNAT --to-source 192.0.2.1", True),
        ("-A POSTROUTING -s 10.10.1.0/24 -j SNAT --to-source 192.0.2.110:1024-2000 --random-fully", False),
        ("-A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE", False),
        ("ip saddr 10.10.1.0/24 masquerade", True),
        ("ip saddr 10.10.1.0/24 snat ip to 192.0.2.110 fully-random", False),
        ("snat ip6 to [2001:db8::110]:1024-2000", False),
        ("snat to 2001:db8::1", True),
        ("-A POSTROUTING -s 10.10.1.0/24 -d 10.0.0.0/16 -j SNAT --to-source 10.0.0.10", True),
        ("-A POSTROUTING -o eth1 -j SNAT --to-source 10.0.0.10", True),
        ("-A POSTROUTING -s 10.0.0.0/16 -o vti+ -j SNAT --to-source 198.18.0.1", True),
        ("-A POSTROUTING -s 10.0.0.0/16 ! -o vti1 -j MASQUERADE", False),
        ('ip saddr 10.0.0.0/16 oifname "vti1" masquerade', True),
        ("-A PREROUTING -p udp -m udp --dport 443 -j REDIRECT --to-ports 4500", True),
        ("-A PREROUTING -d 192.0.2.10/32 -p udp -m udp --dport 443 -j REDIRECT --to-ports 4500", False),
        ("-A PREROUTING -d 192.0.2.100/32 -p udp --dport 443 -j DNAT --to-destination 192.0.2.10:4500", True),
        ("udp dport 443 redirect to :4500", True),
        ("-A PREROUTING -d 198.18.0.7/32 -j DNAT --to-destination 10.0.8.80", True),
        ("meta ipsec exists tcp dport 80 dnat ip to 10.0.8.80:3128", True),
        ("-A PREROUTING -s 10.10.1.0/24 -p udp -m udp --dport 53 -j DNAT --to-destination 10.0.0.53", False),
        ("-A PREROUTING ! -i docker0 -p tcp -m tcp --dport 80 -j DNAT --to-destination 172.17.0.2:80", False),
        ("-A PREROUTING -d 192.0.2.110/32 -p tcp --dport 80 -j DNAT --to-destination 10.10.1.7", False),
    ],
)
def test_nat_that_a_failover_loses_is_named(rule: str, is_lost: bool) -> None:
    assert [rule in cause for cause in _causes(rule)] == [True] * is_lost


@pytest.mark.parametrize(
    "rule",
    [
        "-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
        "ct state established accept",
        "-A POSTROUTING -s 10.0.0.0/16 -d 172.16.0.0/12 -j SNAT --to-source 198.18.0.1",
        "ip daddr 172.16.0.0/12 snat ip to 198.18.0.1",
        "-A PREROUTING -d 192.0.2.0/24 -p udp -m udp --dport 4501 -j DNAT --to-destination :4500",
        "udp dport 443 dnat ip to 192.0.2.100:4500",
    ],
)
def test_a_stateful_rule_is_named_if_a_gateway_does_not_replicate(rule: str) -> None:
    assert _causes(rule) == []
    (cause,) = _causes(rule, _digest(replicates_connections=False))
    assert "not replicated by b:" in cause


def test_a_stateless_filter_needs_no_replication() -> None:
    assert _causes("-A FORWARD -s 10.10.1.0/24 -j ACCEPT", _digest(replicates_connections=False)) == []


def test_standbys_must_have_the_same_nat_addresses() -> None:
    takes = ("192.0.2.0/24",)
    gateways = {
        "a": _digest(service_addresses=("192.0.2.100",)),
        "same": _digest(takes=takes),
        "without": _digest(takes=takes, nat={}),
        "no standby": _digest(nat={}),
    }
    assert [each.gateway for each in compare_nat(gateways, own="a")] == ["without"]


def test_disabled_events_are_reported() -> None:
    assert [len(list(check_tracking_events(value))) for value in (None, 0, 1, 2)] == [0, 1, 0, 0]
