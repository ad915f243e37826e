"""The NAT of a cloud gateway, which maps its own private address to the service address."""

import pytest

from gossipsa.daemon.doctor.firewall_rules import iptables_hooks
from gossipsa.daemon.features.conntrack.nat_rules import Fate, fate_of
from gossipsa.findings import GatewayDigest

_DIGEST = GatewayDigest(
    unix_s=0,
    service_addresses=("192.0.2.100",),
    local_selectors=("10.0.0.0-10.0.255.255",),
    ike_ports=(500, 4500),
)


@pytest.mark.parametrize(
    ("rule", "fate"),
    [
        ("PREROUTING -d 10.0.1.100/32 -j DNAT --to-destination 192.0.2.100", Fate.UNRELATED),
        ("POSTROUTING -s 192.0.2.100/32 -j SNAT --to-source 10.0.1.100", Fate.UNRELATED),
        (
            "PREROUTING -d 10.0.1.100/32 -p udp --dport 443 -j DNAT --to-destination 192.0.2.100:4500",
            Fate.FIXED_IKE_ADDRESS,
        ),
        ("PREROUTING -d 10.0.1.100/32 -p udp --dport 443 -j DNAT --to-destination :4500", Fate.UNRELATED),
    ],
)
def test_only_a_forwarded_port_of_the_service_address_needs_the_lost_entries(rule, fate):
    hooks = iptables_hooks(f"*nat\n-A {rule}\nCOMMIT\n", program="iptables", version=4)
    (parsed,) = (each for hook in hooks for each in hook.rules())
    assert fate_of(parsed, {"a": _DIGEST}, own="a", catch_all_links=()) is fate
