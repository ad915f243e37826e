"""The links of a gateway are found and checked, against routers in a second network namespace."""

import os
import socket
import subprocess
import sys
from contextlib import closing

import pytest
import trio

from gossipsa.cli.operate.address_boot import take_free_addresses
from gossipsa.daemon.config import load_configuration
from gossipsa.daemon.features.tracking.link_watch import LinkWatch

_INSIDE = "GOSSIPSA_LINK_WATCH_TEST"
inside = pytest.mark.skipif(_INSIDE not in os.environ, reason="runs in the namespace of the last test")
CONFIGURATION = """
[gateway]
listen = "192.0.2.10:7946"
[addresses]
takes = ["192.0.2.100/31"]
own = ["192.0.2.100"]
linked = { "192.0.2.100" = ["2001:db8::100"] }
"""


def ip(*commands, enter=()):
    words = [*enter, "ip", "-batch", "-"]
    return subprocess.run(words, input="\n".join(commands), text=True, check=True, capture_output=True).stdout


@pytest.fixture
def router():
    """Runs `ip` commands on the router, which is on the links outer, inner and spare."""
    words = ["unshare", "--net", "sh", "-c", "echo; cat"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        process.stdout.readline()

        def there(*commands):
            ip(*commands, enter=("nsenter", f"--net=/proc/{process.pid}/ns/net"))

        links = {"outer": "192.0.2.{}/24", "inner": "2001:db8::{}/64 nodad", "spare": "10.9.0.{}/24"}
        for name, address in links.items():
            ip(f"link add {name} up type veth peer name {name} netns {process.pid}")
            there(f"link set {name} up", f"address add {address.format(1)} dev {name}")
            ip(f"address add {address.format(10)} dev {name}")
        ip("route add default via 192.0.2.1", "route add 2001:db8:1::/48 via 2001:db8::1")
        yield there
        ip(*(f"link delete {name}" for name in links))


def configured(tmp_path, more=""):
    (tmp_path / "gossipsa.toml").write_text(CONFIGURATION + more)
    return load_configuration(tmp_path / "gossipsa.toml")


async def expect(watch, *, works, **problems):
    """Run the checks until they have these results."""
    uplink = [None]

    async def tell(checked):
        uplink.append(checked.works)

    async def note(found):
        if (uplink[-1], found) == (works, {"outer": "", "inner": ""} | problems):
            scope.cancel()

    with trio.move_on_after(15) as scope:
        await watch.run(tell, note)
    assert (uplink[-1], watch.problems) == (works, {"outer": "", "inner": ""} | problems)


@inside
async def test_inside_a_link_fails_with_and_without_its_carrier(router, tmp_path):
    configuration = configured(tmp_path)
    with closing(LinkWatch(lambda: configuration)) as watch:
        await watch.check_first()
        await expect(watch, works=True)
        await watch.check_first()
        router("address flush dev inner")
        await expect(watch, works=True, inner="no answer from router 2001:db8::1")
        router("address add 2001:db8::1/64 dev inner nodad", "link set outer arp off")
        await expect(watch, works=False, outer="no answer from router 192.0.2.1")
        router("link set outer arp on")
        await expect(watch, works=True)
        router("link set outer down")
        ip("address flush dev outer")
        await watch.check_first()
        await expect(watch, works=False, outer="has no carrier")


@inside
async def test_inside_a_lost_carrier_between_two_checks_is_reported_once(router, tmp_path):
    configuration, bounces = configured(tmp_path), []

    async def tell(checked):
        bounces.append(checked.has_bounced)
        if len(bounces) == 1:
            router("link set outer down", "link set outer up")
        if len(bounces) == 3:
            scope.cancel()

    async def note(problems):
        pass

    with closing(LinkWatch(lambda: configuration)) as watch, trio.CancelScope() as scope:
        await watch.check_first()
        await watch.run(tell, note)
    assert bounces == [False, True, False]


@inside
async def test_inside_a_peer_is_resolved_as_soon_as_the_link_is_back(router, tmp_path):
    configuration = configured(tmp_path)
    ip("ntable change name arp_cache dev outer retrans 600000")
    with closing(LinkWatch(lambda: configuration)) as watch, socket.socket(type=socket.SOCK_DGRAM) as mesh:
        await watch.check_first()
        router("address add 192.0.2.20/24 dev outer", "link set outer down")
        await expect(watch, works=False, outer="has no carrier")
        await trio.sleep(1.1)  # The kernel may empty its cache a second late.
        mesh.sendto(b"", ("192.0.2.20", 7946))
        assert "INCOMPLETE" in ip("neighbour show 192.0.2.20")
        router("link set outer up")
        await expect(watch, works=True)
        assert "lladdr" in ip("neighbour show 192.0.2.20")


@inside
@pytest.mark.parametrize("is_static", [True, False])
async def test_inside_a_router_need_not_answer_with_a_static_entry_or_the_setting(
    router, tmp_path, is_static
):
    router("link set outer arp off")
    if is_static:
        ip("neighbour add 192.0.2.1 lladdr 02:00:00:00:00:01 dev outer")
    configuration = configured(tmp_path, "" if is_static else "[track]\nprobe_routers = false\n")
    with closing(LinkWatch(lambda: configuration)) as watch:
        await watch.check_first()
        await expect(watch, works=True)


@inside
def test_inside_a_host_that_boots_without_its_uplink_adds_no_address(router, tmp_path, capsys):
    router("link set outer arp off")
    take_free_addresses(configured(tmp_path))
    assert "Skipped 192.0.2.100: outer: " in capsys.readouterr().out
    assert "::100" not in ip("address")


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
def test_links_are_checked():
    words = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-n", "0", "-k", "inside", __file__]
    done = subprocess.run(
        words, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
