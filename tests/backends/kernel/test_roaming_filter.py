"""The filter of roaming clients on this machine's kernel, in a network namespace of its own."""

import os
import shutil
import sys
import time
from ipaddress import ip_address
from random import Random

import pytest
import trio
import trio.testing
from msgspec.structs import replace

from gossipsa.backends.kernel import roaming_filter as _roaming_filter
from gossipsa.backends.kernel.roaming_filter import RoamingFilter
from gossipsa.core.model.effects import OwnedClientChanged
from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.daemon.clients.roaming import RoamingClients
from gossipsa.identifiers import Epoch
from gossipsa.ipsec.security_association import IkeSpis
from tests.backends.kernel.test_ike_filter import (
    OTHER,
    add_addresses,
    bytes_sent,
    nft,
    passes,
    run_in_namespace,
)
from tests.client_states import make_client_state
from tests.hostile.rig import Rig

ROAMER = IkeSpis(b"a" * 8, b"b" * 8)
SERVICE, SERVICE6, SECOND, OWN, OWN6 = "127.0.0.2", "fd00::2", "127.0.0.5", "127.0.0.4", "::1"
GROUP = (ip_address(SERVICE), ip_address(SERVICE6))


def keys(*ike_sas, listed=True):
    return {each.initiator + each.responder: listed for each in ike_sas}


def arrives(address, spis=ROAMER, **header):
    return passes((address, address, 4500), spis, **{"exchange": 37, **header})[1]


def only_probes_of_other_addresses_are_dropped():
    many = {os.urandom(16): True for _ in range(20_000)}
    kernel = RoamingFilter()
    kernel.write({GROUP: keys(ROAMER) | many, (ip_address(SECOND),): keys()})
    assert not any(map(arrives, (OWN, OWN6, SECOND)))
    assert all(map(arrives, (SERVICE, SERVICE6)))
    for header in ({"spis": OTHER}, {"flags": 0x28}, {"exchange": 36}, {"marker": b"ESP!"}):
        assert arrives(OWN, **header)
    changes = {(ip_address(SECOND),): keys(OTHER), GROUP: keys(ROAMER, OTHER, listed=False)}
    assert bytes_sent(lambda: kernel.write(changes)) < 1_000
    assert (arrives(OWN), arrives(SECOND, OTHER), arrives(SERVICE, OTHER)) == (True, True, False)
    kernel.write({GROUP: dict.fromkeys(many, False), (ip_address(SECOND),): keys(OTHER, listed=False)})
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
    kernel.write({GROUP: keys(OTHER) | keys(ROAMER, listed=False)})
    for rules in (saved, ""):
        nft("-f", "-", text=f"flush ruleset\n{rules}")
        assert arrives(SERVICE)
        kernel.write({})
        assert (arrives(OWN), arrives(OWN, OTHER)) == (True, False)


def daemon_lists_an_ike_sa_until_its_last_client_has_left():
    state = make_client_state(Random(1))
    spis, local = state.ike_sa.spis, state.ike_sa.local
    first, twin = (
        ClientRecord(name * 16, "a", Epoch(1, bytes(16)), 1, state, (), ()) for name in (b"1", b"2")
    )
    rig = Rig()
    owned = OwnedClients(rig.core.inspection, tell=None)
    settings = replace(rig.settings, addresses=AddressSettings(own=(local.address,)))

    async def change(before, after):
        owned.hear(
            OwnedClientChanged(client=(before or after).client, before=before, after=after, cause=None)
        )
        for _ in range(2):
            clock.jump(1)
            await trio.testing.wait_all_tasks_blocked()
            await trio.testing.wait_all_threads_completed()
            await trio.testing.wait_all_tasks_blocked()
        return arrives(OWN, spis)

    async def main():
        async with trio.open_nursery() as nursery:
            nursery.start_soon(RoamingClients(settings, owned, report=pytest.fail).run)
            await trio.testing.wait_all_tasks_blocked()
            changes = ((None, first), (None, twin), (first, None), (twin, None))
            assert [await change(*each) for each in changes] == [False, False, False, True]
            nursery.cancel_scope.cancel()

    clock = trio.testing.MockClock()
    trio.run(main, clock=clock)


@pytest.mark.skipif(os.geteuid() != 0 or shutil.which("nft") is None, reason="needs root and nftables")
@pytest.mark.parametrize(
    "check",
    [
        only_probes_of_other_addresses_are_dropped,
        client_without_a_path_to_its_service_address_may_switch,
        kernel_ends_the_filter_of_a_dead_daemon,
        daemon_lists_an_ike_sa_until_its_last_client_has_left,
        operator_can_save_restore_and_flush_the_rules,
    ],
)
def test_filter(check):
    run_in_namespace(check)


if __name__ == "__main__":
    add_addresses()
    globals()[sys.argv[1]]()
