"""Real iptables and nftables rules that name only the gateway's own pool, in a network namespace."""

import os
import re
import shutil
import subprocess
import sys

import pytest

pytestmark = pytest.mark.skipif(
    os.geteuid() != 0 or not all(map(shutil.which, ("nft", "iptables-legacy", "iptables-nft"))),
    reason="needs root, iptables and nftables",
)

_CHECK = """
from gossipsa.findings import GatewayDigest
from gossipsa.daemon.doctor.firewall_checks import check_firewall
from gossipsa.daemon.doctor.firewall_rules import list_firewall
hooks, failures = list_firewall()
assert not failures, failures
pools = {"a": "10.10.1.1-10.10.1.254", "b": "10.10.2.0/24"}
gateways = {name: GatewayDigest(unix_s=0, has_updown=True, pools={"p": pools[name]}) for name in pools}
for finding in check_firewall(hooks, gateways, own="a"):
    print(finding.cause, finding.remedy)
"""
INSTALLER = """
{0} -A FORWARD -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
{0} -A FORWARD -i ppp+ -j ACCEPT
{0} -N vpn
{0} -A FORWARD -j vpn
{0} -A vpn -s 10.10.1.0/24 -o eth0 -j ACCEPT
{0} -A vpn -d 10.10.1.0/24 -j ACCEPT
{0} -A FORWARD -j DROP
{0} -t nat -A POSTROUTING -s 172.17.0.0/16 -j MASQUERADE
{0} -t nat -A POSTROUTING -s 10.10.1.0/24 -o eth0 -j MASQUERADE
"""
NFTABLES = """nft -f - <<E
table inet vpn {{
    chain forward {{
        type filter hook forward priority 0; policy {0};
        ct state established,related accept
        ip saddr {{ 10.10.1.0/24, 10.50.0.0/24 }} counter accept comment "clients"
        {1}
    }}
}}
E
"""


def findings(setup: str) -> list[str]:
    command = ["unshare", "--net", "sh", "-ec", f'{setup}\nexec "$0" -c "$1"', sys.executable, _CHECK]
    return subprocess.check_output(command, text=True).splitlines()


@pytest.mark.parametrize("program", ["iptables-legacy", "iptables-nft"])
def test_rules_of_the_remedy_end_the_problem(program: str) -> None:
    setup = INSTALLER.format(program)
    found = findings(setup)
    assert len(found) == 2
    assert all("pool 10.10.2.0/24 of b" in line for line in found)
    for line in found:
        (command,) = re.findall(r"\((.* -t \w+)\)", line)
        setup += "".join(f"{command} {rule}\n" for rule in re.findall("`(-A .*?)`", line))
    assert setup.count("10.10.2.0/24") == 3
    assert findings(setup) == []


def test_rules_of_an_updown_script_need_no_fixed_counterpart() -> None:
    setup = (
        "iptables-nft -P FORWARD DROP\n"
        "iptables-nft -A FORWARD -s 10.10.1.1 -m policy --dir in --pol ipsec -j ACCEPT\n"
        "iptables-nft -A FORWARD -d 10.10.1.1 -m policy --dir out --pol ipsec -j ACCEPT\n"
    )
    assert findings(setup) == []


@pytest.mark.parametrize(
    ("policy", "more", "count"),
    [
        ("drop", "", 1),
        ("accept", "", 0),
        ("drop", "ip saddr 10.10.0.0/16 accept", 0),
        ("drop", "ip saddr != 10.10.2.0/24 accept", 1),
    ],
)
def test_nftables(policy: str, more: str, count: int) -> None:
    assert len(findings(NFTABLES.format(policy, more))) == count
