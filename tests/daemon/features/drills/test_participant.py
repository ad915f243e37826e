"""A gateway blocks a drill's address for as long as packets can come, but never an address that it uses."""

import os
import subprocess
import sys
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.daemon.features.drills import participant as participants
from gossipsa.daemon.features.drills.messages import Finish, Watch
from gossipsa.daemon.features.drills.packets import TOKENS

OWN, LEASABLE, MULTICAST, RESERVED = "192.0.2.10", "10.99.2.7", "224.0.0.5", "10.99.1.0"
_LINGER_S = 1.0

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")


async def _watch(participant, address, token=TOKENS[0]):
    await participant.answer("a", Watch(token=token, address=ip_address(address), lifetime_s=30, links=()))


async def _pass(participant):
    await _watch(participant, RESERVED)
    await participant.answer("a", Finish(token=TOKENS[0]))


async def _in_progress(participant):
    for address in (OWN, LEASABLE, MULTICAST, RESERVED):
        await _watch(participant, address)


async def _long_after(participant):
    participants.LINGER_S = _LINGER_S
    await _pass(participant)
    await trio.sleep(2 * _LINGER_S)


async def _next_drill(participant):
    participants.LINGER_S = _LINGER_S
    await _pass(participant)
    await _watch(participant, RESERVED, TOKENS[1])
    await trio.sleep(2 * _LINGER_S)


async def _print_policies(steps):
    """Runs in a network namespace."""
    await trio.run_process(["sh", "-ec", f"ip link set lo up; ip address add {OWN} dev lo"])
    configuration = SimpleNamespace(xfrm=XfrmSettings())
    async with open_xfrm_kernel(configuration.xfrm) as kernel, trio.open_nursery() as nursery:
        participant = participants.Participant(
            kernel, lambda: configuration, report=print, open_relay=lambda _: None, is_busy=lambda: False
        )
        nursery.start_soon(participant.run)
        await steps(participant)
        await trio.run_process(["ip", "xfrm", "policy"])
        nursery.cancel_scope.cancel()


def _blocked_after(steps, directory):
    (directory / "strongswan.conf").write_text("")
    (directory / "swanctl.conf").write_text("pools {\n p {\n addrs = 10.99.2.0/24\n }\n}\n")
    files = {"STRONGSWAN_CONF": str(directory / "strongswan.conf"), "SWANCTL_DIR": str(directory)}
    command = ["unshare", "--net", sys.executable, "-m", __name__, steps.__name__]
    policies = subprocess.check_output(command, env=os.environ | files, text=True)
    return [each for each in (OWN, LEASABLE, MULTICAST, RESERVED) if f"{each}/32" in policies]


def test_watching_blocks_only_an_unused_address(tmp_path):
    assert _blocked_after(_in_progress, tmp_path) == [RESERVED]


def test_the_block_outlasts_a_drill_that_passed(tmp_path):
    """Its last requests may wait for a next hop that has just failed, and cause ICMP errors."""
    assert _blocked_after(_pass, tmp_path) == [RESERVED]


def test_the_daemon_deletes_the_block_before_it_expires(tmp_path):
    assert _blocked_after(_long_after, tmp_path) == []


def test_an_earlier_drill_does_not_unblock_the_next_one(tmp_path):
    assert _blocked_after(_next_drill, tmp_path) == [RESERVED]


if __name__ == "__main__":
    trio.run(_print_policies, globals()[sys.argv[1]])
