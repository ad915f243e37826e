"""A path that loses long packets and tells nobody, in a network namespace of the test's own."""

import os
import shutil
import subprocess
import sys

import pytest
import trio

from gossipsa.core.model.effects import Report
from gossipsa.daemon.metrics.counts import Counts
from gossipsa.daemon.transport.stream_sender import SenderLimits, StreamSender
from gossipsa.identifiers import GatewayName
from tests.daemon.transport.test_streams import listening

A = GatewayName("a")
_INSIDE = "GOSSIPSA_NARROW_PATH_TEST"
_TOOLS = ("unshare", "ip", "iptables-legacy")


def narrow(longest: int) -> None:
    """The loopback interface carries no longer packets. Full-sized segments stay apart, as on a real link."""
    for command in (
        "ip link set lo up gso_max_segs 1",
        f"iptables-legacy -A INPUT -p tcp -m length --length {longest + 1}:65535 -j DROP",
    ):
        subprocess.run(command.split(), check=True, capture_output=True)


@pytest.mark.skipif(os.environ.get(_INSIDE) is None, reason="runs in the namespace of the test below")
async def test_inside(nursery: trio.Nursery) -> None:
    narrow(1_280)
    reports: list[Report] = []
    frame = bytes(200_000)
    async with listening() as here:
        sender = StreamSender(limits=SenderLimits(send_s=2.0), counts=Counts(), report=reports.append)
        nursery.start_soon(sender.run)
        sender.send(A, here.endpoint, frame)
        assert await here.frame() == frame
        assert reports == []

        narrow(1_000)
        with trio.fail_after(30):
            while not reports:
                sender.send(A, here.endpoint, frame)
                await trio.sleep(0.2)
        assert reports[0].event == "stream-stuck"
        assert reports[0].gateway == A
        nursery.cancel_scope.cancel()


@pytest.mark.skipif(os.geteuid() != 0, reason="network namespaces need root")
@pytest.mark.skipif(not all(map(shutil.which, _TOOLS)), reason=f"needs {', '.join(_TOOLS)}")
def test_streams_pass_where_the_shortest_ipv6_packets_do_and_else_say_so() -> None:
    inside = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-k", "inside", __file__]
    done = subprocess.run(
        inside, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout
    assert "1 passed" in done.stdout
