"""`gossipsa init` changes how the kernel finds policies only where that matters and is safe."""

import pytest

from tests.backends.strongswan.real_charon import needs_charon
from tests.cli.gateway_host import Gateway


@needs_charon
@pytest.mark.parametrize(
    ("length", "child", "bits"), [(20, "", "0"), (24, "", None), (20, "remote_ts = 10.0.0.0/8", None)]
)
def test_policies_are_hashed_for_large_pools_without_sites(gateway: Gateway, length, child, bits) -> None:
    children = f"children {{ net {{ local_ts = 10.1.0.0/16\n{child} }} }}"
    gateway.write("swanctl/swanctl.conf", f"connections {{ staff {{ pools = staff\n{children} }} }}")
    gateway.init(f"--pool staff=10.99.0.0/{length}")
    assert gateway.settings.get("charon.plugins.kernel-netlink.spdh_thresh.ipv4.lbits") == bits
    assert gateway.settings.get("charon.process_route") == (bits and "no")
    assert gateway.settings.get("charon.plugins.kernel-netlink.fwmark") == (bits and "!0x67737061")
