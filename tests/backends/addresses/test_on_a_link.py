"""A host takes service addresses and gives them up, in a network namespace of the test's own."""

import os
import re
import socket
import subprocess
import sys
from functools import partial
from ipaddress import ip_address, ip_network

import pytest
import trio
import trio.lowlevel

from examples.addresses.aws import UNFINISHED
from gossipsa.backends.addresses import unfinished as _unfinished
from gossipsa.backends.addresses.command import CommandBackend, CommandFailedError
from gossipsa.backends.addresses.devices import HostDevices
from gossipsa.backends.addresses.groups import AddressGroup, GroupRoute, Member
from gossipsa.backends.addresses.host import METRIC_FIRST, HostAddresses
from gossipsa.backends.addresses.lan import LanBackend
from gossipsa.backends.addresses.linked import LinkedAddresses
from gossipsa.backends.addresses.neighbours import announce
from gossipsa.backends.addresses.route import RouteBackend
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.core.model.effects import LeaveAddress, ProveAddress, TakeAddress
from gossipsa.core.model.inputs import AddressesThere, AddressFailed, AddressLeft, AddressTaken
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.addresses import address_holder
from gossipsa.daemon.addresses.address_holder import AddressHolder
from gossipsa.daemon.addresses.filtered_link import FilteredLink, is_answered
from gossipsa.daemon.addresses.next_hops import NextHops, has_routing_daemon
from gossipsa.daemon.clients.upkeep import Upkeep
from gossipsa.daemon.features.groups.conflicts import find_claimants
from gossipsa.errors import KernelError
from gossipsa.identifiers import BootId, Epoch

FIXED, SERVICE, SERVICE_6 = map(ip_address, ("192.0.2.10", "192.0.2.101", "2001:db8::101"))
EPOCH = Epoch(3, BootId(bytes(16)))
_INSIDE = "GOSSIPSA_ADDRESS_MEANS_TEST"
inside = pytest.mark.skipif(os.environ.get(_INSIDE) is None, reason="runs in the namespace of the test below")


def ip(*words):
    return subprocess.run(["ip", *words], check=True, capture_output=True, text=True).stdout


@pytest.fixture
def link():
    """`near` is the host's, what it sends comes out at `far`."""
    ip("link", "set", "lo", "up")
    ip("link", "add", "near", "type", "veth", "peer", "name", "far")
    ip("link", "set", "far", "up")
    ip("link", "set", "near", "up")
    ip("address", "add", f"{FIXED}/24", "dev", "near")
    ip("address", "add", "2001:db8::10/64", "dev", "near", "nodad")
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)) as listener:
        listener.bind(("far", 3))
        listener.settimeout(5)
        yield listener
    ip("link", "delete", "near")


@pytest.fixture
async def host():
    found = HostAddresses()
    yield found
    found.close()


def group(*members, routes=()):
    return AddressGroup(tuple(map(Member.parse, members)), tuple(map(GroupRoute.parse, routes)))


def lan_of(host, *groups):
    return LanBackend(host, interface="", groups={each.address: each for each in groups})


def frames(listener, *, wanted):
    """Until one with these bytes comes."""
    while True:
        frame = listener.recv(2048)
        if wanted in frame:
            return frame


@inside
async def test_inside_a_takeover_looks_up_no_missing_device(link, host, monkeypatch):
    """The kernel would run modprobe for it, and block the daemon meanwhile."""
    names, look_up = set(), socket.if_nametoindex
    monkeypatch.setattr(socket, "if_nametoindex", lambda name: names.add(name) or look_up(name))
    await LanBackend(host, interface="").take(SERVICE, EPOCH)
    assert names == {"near"}


@inside
async def test_inside_an_ipv6_address_receives_before_the_kernel_has_added_its_route(link, host):
    def local_routes():
        return ip("-6", "route", "list", "table", "local", str(SERVICE_6))

    lan = LanBackend(host, interface="")
    await lan.take(SERVICE_6, EPOCH)
    with trio.fail_after(4):
        while "proto kernel" not in local_routes():
            await trio.lowlevel.checkpoint()
    ip("-6", "route", "delete", "local", str(SERVICE_6), "proto", "kernel")
    assert ip("route", "get", str(SERVICE_6), "from", "2001:db8::7", "iif", "near").startswith("local")
    assert "expires" in local_routes()
    await lan.leave(SERVICE_6)
    assert not local_routes()


@inside
async def test_inside_neighbours_are_told_of_an_address(link, host):
    lan = LanBackend(host, interface="")
    await lan.take(SERVICE, EPOCH)
    assert f"{SERVICE}/32" in ip("address", "show", "near")
    frame = frames(link, wanted=SERVICE.packed)
    hardware = frame[6:12]
    assert frame[:6] == b"\xff" * 6
    assert frame[12:14] == b"\x08\x06"
    # Sender and target are the address itself.
    assert frame[22:32] == hardware + SERVICE.packed
    assert frame[38:42] == SERVICE.packed
    await lan.take(SERVICE, EPOCH)
    await lan.leave(SERVICE)
    await lan.leave(SERVICE)
    assert str(SERVICE) not in ip("address", "show", "near")


@inside
@pytest.mark.parametrize("address", [SERVICE, SERVICE_6])
async def test_inside_an_announcement_does_not_show_that_a_host_answers(link, address):
    near, far = map(socket.if_nametoindex, ("near", "far"))

    async def keep_announcing():
        while True:
            announce(address, far)
            await trio.sleep(0.02)

    async with trio.open_nursery() as nursery:
        nursery.start_soon(keep_announcing)
        with trio.fail_after(10):
            while not await is_answered(address, near):
                await trio.lowlevel.checkpoint()
        assert not await is_answered(address, near, solicited_only=True)
        nursery.cancel_scope.cancel()
    ip("address", "add", str(address), "dev", "far", *["nodad"] * (address.version == 6))
    assert any([await is_answered(address, near, solicited_only=True) for _ in range(10)])


@inside
async def test_inside_neighbours_are_told_of_an_ipv6_address(link, host):
    lan = LanBackend(host, interface="near")
    await lan.take(SERVICE_6, EPOCH)
    shown = ip("-6", "address", "show", "near")
    assert f"{SERVICE_6}/128" in shown
    assert "tentative" not in shown[shown.index(str(SERVICE_6)) :].splitlines()[0]
    frame = frames(link, wanted=b"\x88\0")
    advertisement = frame[54:]
    assert advertisement[:1] == b"\x88"
    assert advertisement[4] & 0x20, "it overrides"
    assert advertisement[8:24] == SERVICE_6.packed
    await lan.leave(SERVICE_6)
    assert str(SERVICE_6) not in ip("address")


@inside
async def test_inside_an_address_that_cannot_be_announced_is_removed(link, host):
    ip("link", "set", "near", "down")
    for method in (
        LanBackend(host, interface="near"),
        RouteBackend(host, interface="near", protocol=99, table=254),
    ):
        with pytest.raises(KernelError):
            await method.take(SERVICE, EPOCH)
        assert str(SERVICE) not in ip("address")


@inside
async def test_inside_an_address_of_no_network_here_needs_an_interface(link, host):
    with pytest.raises(KernelError, match=r"set `\[addresses\] interface`"):
        await LanBackend(host, interface="").take(ip_address("198.51.100.1"), EPOCH)
    with pytest.raises(KernelError, match="no interface"):
        await LanBackend(host, interface="nowhere").take(SERVICE, EPOCH)


@inside
@pytest.mark.parametrize("address", [SERVICE, SERVICE_6])
async def test_inside_the_route_of_the_latest_holder_has_the_lowest_metric(link, host, address):
    # Not every kernel has dummy devices.
    route = RouteBackend(host, interface="near", protocol=118, table=254)
    await route.take(address, EPOCH)
    await route.take(address, Epoch(4, EPOCH.boot))
    (shown,) = ip(f"-{address.version}", "route", "show", "proto", "118").splitlines()
    assert shown.split()[:3] == [str(address), "dev", "near"]
    assert f"metric {METRIC_FIRST - 4}" in shown
    # FRR goes by that of the address.
    assert f"{address}/{address.max_prefixlen} metric {METRIC_FIRST - 4} " in ip("address", "show", "near")
    there = await route.there([address, FIXED])
    assert [(placed.address, placed.counter) for placed in there] == [(address, 4), (FIXED, 0)]
    await route.leave(address)
    assert ip(f"-{address.version}", "route", "show", "proto", "118") == ""
    assert str(address) not in ip("address")


@inside
@pytest.mark.parametrize("address", [SERVICE, SERVICE_6])
async def test_inside_an_address_stays_on_the_host_when_its_epoch_rises(link, host, address):
    """Clients speak to it all the time. One that goes and comes back changes places with its neighbour."""
    route = RouteBackend(host, interface="near", protocol=118, table=254)
    await route.take(address, EPOCH)
    await route.take(address + 1, EPOCH)
    there = [placed.address for placed in await host.listed()]
    # As gossipsa does that began anew, and then hears of its earlier epoch.
    for counter in (4, 5):
        await RouteBackend(host, interface="near", protocol=118, table=254).take(
            address, Epoch(counter, EPOCH.boot)
        )
        await route.take(address, Epoch(counter, EPOCH.boot))
        assert [placed.address for placed in await host.listed()] == there


@inside
async def test_inside_a_program_that_fails_or_hangs_is_tried_again_and_then_reported(link, host, tmp_path):
    def command(text, **settings):
        words = ("sh", "-c", text, "program")
        return CommandBackend(
            host, **{"interface": "", "command": words, "timeout_s": 5, "attempts": 1, **settings}
        )

    log = tmp_path / "log"
    await command(f'echo "$@" >> {log}').take(SERVICE, EPOCH)
    assert str(SERVICE) in ip("address", "show", "lo")
    await command(f'echo "$@" >> {log}').leave(SERVICE)
    assert log.read_text() == f"take {SERVICE} 3\nleave {SERVICE}\n"
    log.unlink()
    await command(f"echo >> {log}; test $(wc -l < {log}) = 3", attempts=3).take(SERVICE, EPOCH)
    with pytest.raises(CommandFailedError):
        await command("exit 1").take(SERVICE, EPOCH)
    assert str(SERVICE) in ip("address"), "it was here, and has clients"
    await command("true").leave(SERVICE)
    with pytest.raises(CommandFailedError, match="exit status 7: no such address"):
        await command("echo no such address >&2; exit 7").take(SERVICE, EPOCH)
    assert str(SERVICE) not in ip("address")
    with trio.fail_after(3), pytest.raises(CommandFailedError, match=r"timed out after 0\.2 s"):
        await command("sleep 60 & sleep 60", timeout_s=0.2).take(SERVICE, EPOCH)
    with pytest.raises(CommandFailedError, match="No such file"):
        await command("", command=("/nowhere/program",)).take(SERVICE, EPOCH)


@inside
async def test_inside_a_partly_moved_address_stays_and_is_finished(
    link, host, tmp_path, nursery, monkeypatch
):
    monkeypatch.setattr(_unfinished, "_FIRST_PAUSE_S", 0.05)
    log, reports = tmp_path / "log", []
    script = f"echo $1 >> {log}; case $(wc -l < {log}) in 3|5) exit; esac; echo no table >&2"
    command = ("sh", "-c", f"{script}; exit {UNFINISHED}", "program")
    moves = _unfinished.UnfinishedMoves(reports.append)
    nursery.start_soon(moves.run)
    backend = CommandBackend(host, interface="", command=command, timeout_s=9, attempts=3, unfinished=moves)
    await backend.take(SERVICE, EPOCH)
    assert str(SERVICE) in ip("address")
    assert moves.problems() == (reports[0].detail,)
    assert "no table" in reports[0].detail
    with trio.fail_after(20):
        while moves.problems():  # noqa: ASYNC110
            await trio.sleep(0.02)
    await backend.take(SERVICE, EPOCH)
    await backend.leave(SERVICE)
    await trio.sleep(0.2)
    assert log.read_text().split() == ["take", "finish", "finish", "take", "leave"]
    assert moves.problems() == ()


@inside
async def test_inside_the_holder_finds_what_is_there_and_answers_for_each_step(link, host, monkeypatch):
    await LanBackend(host, interface="").take(SERVICE, EPOCH)
    told, heard = trio.open_memory_channel(99)

    async def listed():
        return [placed.address for placed in await host.listed() if not placed.has_network]

    holder = AddressHolder(
        LanBackend(host, interface=""),
        settings=AddressSettings(takes=(ip_network("192.0.2.0/24"), ip_network("198.51.100.0/24"))),
        listed=listed,
        fixed=lambda: frozenset({FIXED}),
        tell=told.send,
    )
    monkeypatch.setattr(address_holder, "LOOK_INTERVAL_S", 0.1)
    other, elsewhere = ip_address("192.0.2.102"), ip_address("198.51.100.1")
    with trio.fail_after(10):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(holder.run)
            assert await heard.receive() == AddressesThere(addresses=(SERVICE,), counters=(EPOCH.counter,))
            holder.submit(TakeAddress(address=other, epoch=EPOCH))
            assert await heard.receive() == AddressTaken(address=other)
            for taken in (other, SERVICE):
                ip("address", "delete", f"{taken}/32", "dev", "near")
                assert await heard.receive() == AddressTaken(address=taken)
                assert f"{taken}/32" in ip("address")
            holder.submit(LeaveAddress(address=SERVICE))
            assert await heard.receive() == AddressLeft(address=SERVICE)
            holder.submit(TakeAddress(address=elsewhere, epoch=EPOCH))
            assert isinstance(await heard.receive(), AddressFailed)
            nursery.cancel_scope.cancel()
    assert str(SERVICE) not in ip("address")


@inside
@pytest.mark.parametrize(
    ("address", "damage"),
    [
        (SERVICE, "route flush proto 118"),
        (SERVICE_6, "-6 route flush proto 118"),
        (SERVICE, f"address delete {SERVICE}/32 dev near"),
    ],
)
async def test_inside_a_notification_brings_an_address_and_its_route_back(link, host, address, damage):
    told, heard = trio.open_memory_channel(99)

    async def listed():
        return []

    with trio.fail_after(20):
        async with open_xfrm_kernel(XfrmSettings()) as kernel, trio.open_nursery() as nursery:
            holder = AddressHolder(
                RouteBackend(host, interface="near", protocol=118, table=254),
                settings=AddressSettings(own=(address,)),
                listed=listed,
                fixed=frozenset,
                tell=told.send,
                keep=partial(
                    Upkeep(
                        kernel,
                        served=tuple,
                        report=told.send_nowait,
                        suspect=lambda *_: None,
                        unrepaired_clients=lambda *_: {},
                        absent_clients=lambda *_: frozenset(),
                    ).keep,
                    "addresses",
                ),
            )
            nursery.start_soon(holder.run)
            await heard.receive()
            holder.submit(TakeAddress(address=address, epoch=EPOCH))
            assert await heard.receive() == AddressTaken(address=address)
            ip(*damage.split())
            assert await heard.receive() == AddressTaken(address=address)
            assert (await heard.receive()).event == "host-repaired"
            nursery.cancel_scope.cancel()
    assert str(address) in ip("address")
    assert str(address) in ip(f"-{address.version}", "route", "show", "proto", "118")


@inside
async def test_inside_a_linked_address_is_reported_only_while_it_cannot_be_added(link, host):
    told, _heard = trio.open_memory_channel(99)
    links, results = {SERVICE: [ip_address("10.0.0.100")]}, []
    await LanBackend(host, interface="").take(SERVICE, EPOCH)

    async def listed():
        return [SERVICE]

    async def keep(repair):
        results.append(await repair())
        ip("address", "add", "10.0.0.100/24", "dev", "far")
        results.append(await repair())
        scope.cancel()

    with trio.move_on_after(20) as scope:
        await AddressHolder(
            LinkedAddresses(lan_of(host), lan_of(host), links),
            settings=AddressSettings(own=(SERVICE,)),
            listed=listed,
            fixed=frozenset,
            tell=told.send,
            keep=keep,
            companions=links,
        ).run()
    assert [each.problem for each in results] == ["cannot add 10.0.0.100", ""]


@inside
async def test_inside_an_address_returns_to_an_interface_that_was_created_again(link, host):
    lan = LanBackend(host, interface="near")
    await lan.take(SERVICE, EPOCH)
    ip("link", "delete", "near")
    ip("link", "add", "near", "up", "type", "veth", "peer", "name", "far")
    ip("link", "set", "far", "up")
    await lan.take(SERVICE, EPOCH)
    assert f"{SERVICE}/32" in ip("address", "show", "near")


@pytest.fixture
def at_owner(link):
    """Runs `ip` on another host of the link."""
    with subprocess.Popen(
        ["unshare", "--net", "sh", "-c", "echo; cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as owner:
        owner.stdout.readline()
        ip("link", "add", "link", "far", "name", "lan", "netns", str(owner.pid), "type", "macvlan")
        yield lambda *words: subprocess.run(["nsenter", "-t", str(owner.pid), "-n", "ip", *words], check=True)


@inside
@pytest.mark.parametrize(("next_hop", "bits"), [("192.0.2.200", 24), ("2001:db8::200", 64)])
@pytest.mark.parametrize("is_proven", [False, True])
async def test_inside_a_linked_address_waits_while_the_owner_answers(
    at_owner, host, nursery, *, next_hop, bits, is_proven
):
    at_owner("link", "set", "lan", "up")
    at_owner("address", "add", f"{next_hop}/{bits}", "dev", "lan", *["nodad"] * (bits == 64))
    told, heard = trio.open_memory_channel(99)
    lan = lan_of(host, group(str(SERVICE), next_hop))

    async def listed():
        return []

    settings = AddressSettings(own=(SERVICE,))
    holder = AddressHolder(
        lan, settings=settings, listed=listed, fixed=frozenset, tell=told.send, next_hops=NextHops(lan)
    )
    nursery.start_soon(holder.run)
    await heard.receive()
    holder.submit(TakeAddress(address=SERVICE, epoch=EPOCH))
    assert await heard.receive() == AddressTaken(address=SERVICE)
    await trio.sleep(0.8)
    assert next_hop not in ip("address", "show", "near")
    if is_proven:
        holder.submit(ProveAddress(address=SERVICE))
    else:
        at_owner("address", "flush", "dev", "lan")
    with trio.fail_after(10):
        while next_hop not in ip("address", "show", "near"):  # noqa: ASYNC110
            await trio.sleep(0.05)


@inside
async def test_inside_an_address_is_refused_only_behind_a_new_filter(at_owner):
    at_owner("link", "set", "lan", "up")
    for address in ("192.0.2.1/24", f"{SERVICE}/32"):
        at_owner("address", "add", address, "dev", "lan")
    ip("route", "add", "default", "via", "192.0.2.1")
    watched, started_later = FilteredLink(), FilteredLink()
    await watched.learn()
    await watched.check(SERVICE)

    at_owner("route", "add", "blackhole", str(FIXED))
    with pytest.raises(KernelError, match="has stopped answering pings"):
        await watched.check(SERVICE)
    await started_later.learn()
    await started_later.check(SERVICE)
    at_owner("address", "delete", f"{SERVICE}/32", "dev", "lan")
    await watched.check(SERVICE)


@inside
async def test_inside_groups_share_subnets_and_routes_and_leave_nothing_behind(link, host):
    def routes():
        listed = re.sub(r"expires \d+sec", "expires", ip("route", "show", "table", "all"))
        return [each for each in listed.splitlines() if "proto kernel" not in each]

    ip("route", "add", "default", "via", "192.0.2.1")
    before = routes()
    shared = ["default via 203.0.113.1", "default via fd07::9", "blackhole 10.9.0.0/16", "prohibit fd09::/64"]
    own = ["10.8.0.0/16 via 10.7.7.7 dev far src 203.0.113.2 metric 5 table 700 onlink", "fd08::/64 dev far"]
    one = group("203.0.113.2/29 dev near", "fd07::1/64 dev far", "fe80::1/64 dev far", routes=shared + own)
    two = group("203.0.113.3/29 dev near", "fd07::2/64 dev far", "fe80::1/64 dev near", routes=shared)
    lan = lan_of(host, one, two)
    assert await (await HostDevices.read(host.requests)).obstacle(one) is None
    await lan.take(two.address, EPOCH)
    alone = routes()
    await lan.leave(two.address)
    for each in (one, two, one):
        await lan.take(each.address, EPOCH)
    assert lan.problems() == []
    await lan_of(host, one, two).leave(one.address)
    assert routes() == alone
    assert all(each in ip("address", "show", "near") for each in ("203.0.113.3/29", "fe80::1/64"))
    await lan_of(host, one).remove_leftovers(lambda _: False)
    assert routes() == before
    assert "metric" not in ip("address")


@inside
async def test_inside_a_group_is_placed_as_far_as_possible_and_completed_later(link, host):
    whole = group(str(SERVICE), "10.0.7.1/24 dev late", str(SERVICE_6), routes=["10.8.0.0/16 via 10.0.7.9"])
    lan = lan_of(host, whole)
    await lan.take(SERVICE, EPOCH)
    assert str(SERVICE_6) in ip("address")
    assert len(lan.problems()) == 2
    ip("link", "add", "link", "near", "name", "late", "up", "type", "macvlan")
    await lan.there([SERVICE])
    assert lan.problems() == []
    assert "10.8.0.0/16 via 10.0.7.9 dev late" in ip("route")


@inside
async def test_inside_obstacles_are_predicted(link, host):
    await trio.Path("/proc/sys/net/ipv6/conf/far/disable_ipv6").write_text("1")
    devices, first = await HostDevices.read(host.requests), str(SERVICE)
    for faulty, why in (
        (group("203.0.113.2"), "no interface is in its subnet"),
        (group(first, "10.0.7.1 dev nowhere"), "no interface"),
        (group(first, "fd07::1 dev far"), "IPv6 is disabled"),
        (group(first, routes=["default via 192.0.2.1 dev far"]), "not in a subnet of far"),
        (group(first, routes=["default dev far src 10.1.1.1"]), "its source"),
    ):
        obstacle = await devices.obstacle(faulty)
        assert why in obstacle.reason
        assert obstacle.is_total == (faulty.address != SERVICE)


@inside
async def test_inside_a_next_hop_is_announced_as_a_router(link, host):
    await trio.Path("/proc/sys/net/ipv6/conf/near/forwarding").write_text("1")
    await lan_of(host, group(str(SERVICE), "fe80::1/64 dev near")).take(SERVICE, EPOCH)
    assert frames(link, wanted=ip_address("fe80::1").packed + b"\2\1")[58] == 0xA0


@inside
@pytest.mark.parametrize("address", ["203.0.113.2/29", "fd07::2/64"])
async def test_inside_a_new_group_stays_with_a_host_to_which_there_is_no_route(at_owner, address):
    ip("address", "add", "fe80::10/64", "dev", "near", "nodad")
    at_owner("link", "set", "lan", "up")
    new = group(f"{address} dev near")
    await FilteredLink([new]).check(new.address, is_unclaimed=True)
    at_owner("address", "add", address, "dev", "lan", "nodad")
    with pytest.raises(KernelError, match="another host on near"):
        await FilteredLink([new]).check(new.address, is_unclaimed=True)


@inside
@pytest.mark.parametrize("address", [SERVICE, SERVICE_6])
async def test_inside_another_host_with_a_held_address_is_found(at_owner, host, address):
    at_owner("link", "set", "lan", "up")
    await lan_of(host).take(address, EPOCH)
    assert not await find_claimants({address: "near"})
    at_owner("address", "add", str(address), "dev", "lan", "nodad")
    assert address in await find_claimants({address: "near"})


@inside
def test_inside_a_bgp_speaker_is_noticed(link):
    assert not has_routing_daemon()
    with socket.create_server(("127.0.0.1", 179)):
        assert has_routing_daemon()


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root for a network namespace")
def test_a_host_takes_and_leaves_addresses():
    words = ["unshare", "--net", sys.executable, "-m", "pytest", "-q", "-n", "0", "-k", "inside", __file__]
    done = subprocess.run(
        words, env={**os.environ, _INSIDE: "1"}, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr


@inside
@pytest.mark.parametrize("address", [SERVICE, SERVICE_6])
@pytest.mark.parametrize("counter", [0, EPOCH.counter, EPOCH.counter + 1])
async def test_inside_announcing_an_address_again_never_withdraws_its_route(link, host, address, counter):
    route = RouteBackend(host, interface="near", protocol=118, table=254)
    await route.take(address, EPOCH)
    execute, shown = host.execute, []

    async def execute_and_look(*arguments, **named):
        is_done = await execute(*arguments, **named)
        shown.append(ip(f"-{address.version}", "route", "show", "proto", "118"))
        return is_done

    host.execute = execute_and_look
    await route.take(address, Epoch(counter, EPOCH.boot))
    assert all(shown)
    assert re.findall(r"metric (\d+)", shown[-1]) == [str(METRIC_FIRST - counter)]
