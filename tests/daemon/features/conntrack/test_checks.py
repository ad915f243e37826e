"""Stateful rules and NAT whose state a failover would lose."""

import pytest

from gossipsa.daemon.doctor.firewall_rules import iptables_hooks, nft_hooks
from gossipsa.daemon.features.conntrack.checks import check_connections, check_tracking_events, compare_nat
from gossipsa.examination import GatewayDigest

_NAT = {"192.0.2.100": ("192.0.2.110", "2001:db8::110")}


def _digest(**fields) -> GatewayDigest:
    usual = {"pools": {"p": "10.10.1.0/24"}, "replicates_connections": True, "nat": _NAT}
    return GatewayDigest(unix_s=0, charon_version="6.0.1", **usual | fields)


def _causes(rule: str, other: GatewayDigest | None = None) -> list[str]:
    if rule.startswith("-A"):
        table = "nat" if "POSTROUTING" in rule else "filter"
        hooks = iptables_hooks(f"*{table}\n{rule}\nCOMMIT\n", program="iptables", version=4)
    else:
        hook = "filter hook forward" if "accept" in rule else "nat hook postrouting"
        hooks = nft_hooks(
            f"table inet t {{\n\tchain c {{\n\t\ttype {hook} priority 0;\n\t\t{rule}\n\t}}\n}}\n"
        )
    gateways = {"a": _digest(), "b": other or _digest()}
    return [each.cause for each in check_connections(hooks, gateways, own="a")]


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
    ],
)
def test_nat_to_an_address_that_does_not_move_is_named(rule: str, is_lost: bool) -> None:
    assert [rule in cause for cause in _causes(rule)] == [True] * is_lost


@pytest.mark.parametrize(
    "rule", ["-A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT", "ct state established accept"]
)
def test_a_stateful_filter_is_named_if_a_gateway_does_not_replicate(rule: str) -> None:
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
