"""A gateway blocks no address that it uses, whichever part another gateway gives it in a drill."""

import os
import subprocess
import sys
from ipaddress import ip_address
from types import SimpleNamespace

import pytest
import trio

from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.daemon._features.verify.messages import Finish, Stage, Watch
from gossipsa.daemon._features.verify.packets import TOKENS, Probe
from gossipsa.daemon._features.verify.participant import Participant, _Session

OWN, LEASABLE, MULTICAST, RESERVED = "192.0.2.10", "10.99.2.7", "224.0.0.5", "10.99.1.0"


async def _ask_to_watch():
    """Runs in a network namespace, and prints the kernel's policies while the drills are in progress."""
    await trio.run_process(["sh", "-ec", f"ip link set lo up; ip address add {OWN} dev lo"])
    configuration = SimpleNamespace(xfrm=XfrmSettings())
    async with open_xfrm_kernel(configuration.xfrm) as kernel, trio.open_nursery() as nursery:
        participant = Participant(kernel, lambda: configuration, report=print)
        nursery.start_soon(participant.run)
        for address in map(ip_address, (OWN, LEASABLE, MULTICAST, RESERVED)):
            await participant.answer("a", Watch(token=TOKENS[0], address=address, lifetime_s=30, links=()))
        if "then-pass" in sys.argv:
            await participant.answer("a", Finish(token=TOKENS[0], is_answered=False))
            await participant.answer("a", Watch(token=TOKENS[1], address=address, lifetime_s=30, links=()))
            await participant.answer("a", Finish(token=TOKENS[1], is_answered=True))
        await trio.run_process(["ip", "xfrm", "policy"])
        nursery.cancel_scope.cancel()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
@pytest.mark.parametrize("then", ["", "then-pass"], ids=["in progress", "after a failure and a pass"])
def test_watching_blocks_only_an_unused_address(tmp_path, then):
    (tmp_path / "strongswan.conf").write_text("")
    (tmp_path / "swanctl.conf").write_text("pools {\n p {\n addrs = 10.99.2.0/24\n }\n}\n")
    files = {"STRONGSWAN_CONF": str(tmp_path / "strongswan.conf"), "SWANCTL_DIR": str(tmp_path)}
    command = ["unshare", "--net", sys.executable, "-m", __name__, then]
    policies = subprocess.check_output(command, env=os.environ | files, text=True)
    assert [each for each in (OWN, LEASABLE, MULTICAST, RESERVED) if f"{each}/32" in policies] == [RESERVED]


@pytest.mark.parametrize(("left", "lingers"), [(3, False), (1, True)])
def test_the_block_outlasts_a_drill_whose_first_requests_still_wait_for_a_next_hop(left, lingers):
    session = _Session(owner="a", request=None, is_answered=True)
    session.begun.set()
    for stage in [Stage.REQUEST_IN] * 3 + [Stage.REQUEST_OUT] * left:
        session.note(stage, Probe(0), "eth0", ip_address(RESERVED), None)
    assert session.may_get_errors() == lingers


if __name__ == "__main__":
    trio.run(_ask_to_watch)
