"""The holder of a linked address learns from a real router whether replies would follow that address."""

import os
import subprocess
import sys
from ipaddress import ip_address

import pytest
import trio

from gossipsa.daemon.features.drills.linked import HeldLink, Routers
from gossipsa.daemon.features.drills.messages import Link
from gossipsa.daemon.features.drills.packets import TOKENS
from gossipsa.daemon.features.drills.tap import Captured, Tap

CLIENT, LINKED, FIXED = map(ip_address, ("10.99.0.0", "10.0.0.100", "10.0.0.10"))
_ROUTER = bytes.fromhex("020000000001")
_NETWORK = f"""
mount -t tmpfs tmpfs /run && ip netns add router
ip link add eth1 up type veth peer name lan address {_ROUTER.hex(":")} netns router
ip address add {FIXED}/24 dev eth1 && ip address add {LINKED}/32 dev eth1
ip netns exec router sh -ec 'ip link set lan up; ip address add 10.0.0.1/24 dev lan; ping -c 1 {FIXED}
    sysctl -w net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=$1 net.ipv4.conf.lan.send_redirects=$1
    ip route add 10.99.0.0/24 via $0' "$0" "$1" >/dev/null
"""
_DRILLS = 25
"""More than Linux answers in a row."""


async def _drill(next_hop, redirects):
    await trio.run_process(["sh", "-ec", _NETWORK, next_hop, redirects])
    routers, tap = Routers(), Tap(TOKENS[0], CLIENT)
    for _ in range(_DRILLS if next_hop == str(FIXED) else 1):
        link = HeldLink(Link(address=LINKED, hardware=bytes(6)), fixed=[FIXED], routers=routers)
        print(await link.pass_on(tap, Captured(bytes(20), "eth1", False, _ROUTER), CLIENT), link.next_hop)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
@pytest.mark.parametrize(
    ("next_hop", "redirects", "found"),
    [(LINKED, 1, f"{LINKED} {LINKED}"), (FIXED, 1, f"None {FIXED}"), (LINKED, 0, f"{LINKED} None")],
)
def test_replies_are_passed_on_unless_the_router_names_a_fixed_address(next_hop, redirects, found):
    command = ["unshare", "--net", "--mount", sys.executable, "-m", __name__, str(next_hop), str(redirects)]
    assert set(subprocess.check_output(command, text=True).splitlines()) == {found}


if __name__ == "__main__":
    trio.run(_drill, *sys.argv[1:])
