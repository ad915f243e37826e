"""The filter of roaming clients on this machine's kernel, in a network namespace of its own."""

import os
import shutil
import sys
import time
from ipaddress import ip_address

import pytest

from gossipsa.backends.kernel import _roaming_filter
from gossipsa.backends.kernel._roaming_filter import RoamingFilter
from gossipsa.ipsec.security_association import IkeSpis
from tests.backends.kernel.test_ike_filter import OTHER, add_addresses, nft, passes, run_in_namespace

ROAMER = IkeSpis(b"a" * 8, b"b" * 8)
SERVICE, SERVICE6, SECOND, OWN, OWN6 = "127.0.0.2", "fd00::2", "127.0.0.5", "127.0.0.4", "::1"
GROUP = (ip_address(SERVICE), ip_address(SERVICE6))


def keys(*ike_sas):
    return frozenset(each.initiator + each.responder for each in ike_sas)


def arrives(address, spis=ROAMER, **header):
    return passes((address, address, 4500), spis, **{"exchange": 37, **header})[1]


def only_probes_of_other_addresses_are_dropped():
    many = {os.urandom(16) for _ in range(10_000)}
    kernel = RoamingFilter()
    kernel.write({GROUP: keys(ROAMER) | many, (ip_address(SECOND),): keys()})
    assert not any(map(arrives, (OWN, OWN6, SECOND)))
    assert all(map(arrives, (SERVICE, SERVICE6)))
    for header in ({"spis": OTHER}, {"flags": 0x28}, {"exchange": 36}, {"marker": b"ESP!"}):
        assert arrives(OWN, **header)
    kernel.write({GROUP: keys(), (ip_address(SECOND),): keys(OTHER)})
    assert (arrives(OWN), arrives(SECOND, OTHER), arrives(SERVICE, OTHER)) == (True, True, False)
    kernel.write({GROUP: keys()})
    assert nft("list", "ruleset") == ""


def client_without_a_path_to_its_service_address_may_switch():
    _roaming_filter._DELAY_MS = 1_000
    RoamingFilter().write({GROUP: keys(ROAMER)})
    for _ in range(2):
        assert not arrives(OWN6)
        time.sleep(1.1)
        assert arrives(OWN6)
        assert arrives(SERVICE)


def kernel_ends_the_filter_of_a_dead_daemon():
    _roaming_filter.LEASE_S = 1
    kernel = RoamingFilter()
    for _ in range(2):
        kernel.write({GROUP: keys(ROAMER)})
        assert not arrives(OWN)
        time.sleep(1.1)
        assert arrives(OWN)


def operator_can_save_restore_and_flush_the_rules():
    kernel = RoamingFilter()
    kernel.write({GROUP: keys(ROAMER)})
    assert not arrives(OWN)
    saved = nft("list", "ruleset")
    kernel.write({GROUP: keys(OTHER)})
    for rules in (saved, ""):
        nft("-f", "-", text=f"flush ruleset\n{rules}")
        assert arrives(SERVICE)
        kernel.write({GROUP: keys(OTHER)})
        assert (arrives(OWN), arrives(OWN, OTHER)) == (True, False)


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nft") is None, reason="needs root and nftables")
@pytest.mark.parametrize(
    "check",
    [
        only_probes_of_other_addresses_are_dropped,
        client_without_a_path_to_its_service_address_may_switch,
        kernel_ends_the_filter_of_a_dead_daemon,
        operator_can_save_restore_and_flush_the_rules,
    ],
)
def test_filter(check):
    run_in_namespace(check)


if __name__ == "__main__":
    add_addresses()
    globals()[sys.argv[1]]()
