"""Routes to clients on a real kernel: nothing leaves but sealed, with a VTI, with marks, and with neither."""

import os
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address, ip_network
from unittest import mock

import pytest

from gossipsa.backends.child_policies import ChildPolicy
from gossipsa.backends.kernel.backend import ClientRoute, OutboundBlock, SaId, SetNumbers
from gossipsa.backends.kernel.prefix import prefix_of
from gossipsa.backends.kernel.scope import PLAIN, Scope
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.backends.netlink.sockets import RequestSocket
from gossipsa.backends.reconciler.traffic import Traffic
from tests.backends.kernel.rigs import UNDER_TEST, WITH_ESP, XfrmRig, run
from tests.backends.kernel.samples import CLIENT, GATEWAY, INNER, selector
from tests.backends.kernel.xfrm.spd.test_real_policies import policies

OUT = SaId(0x5000, CLIENT)
ROUTE = ClientRoute(INNER, CLIENT, carriers=(OUT,))
BLOCK = OutboundBlock((selector(str(INNER)),), (selector("10.1.0.0", "10.1.0.255"),))
SITE = ip_network("10.50.1.0/24")
INSIDE = IPv4Address("10.50.1.7")
_PACKET_OUTGOING, _ETH_P_IP = 4, 0x0800
_IPPROTO_ESP, _IPPROTO_UDP = 50, 17
_SO_MARK = 36
_ANY = prefix_of(ip_network("0.0.0.0/0"))


def install(options: str) -> None:
    """What charon makes of a CHILD_SA: an SA whose numbers begin at zero, and a policy."""
    key = "0x" + "11" * 20
    run(
        f"""
        ip xfrm state add src {GATEWAY} dst {CLIENT} proto esp spi {OUT.spi:#x} reqid 7 mode tunnel \
            aead 'rfc4106(gcm(aes))' {key} 128 {options}
        ip xfrm policy add src 10.1.0.0/24 dst {INNER}/32 dir out priority 371327 {options} \
            tmpl src {GATEWAY} dst {CLIENT} proto esp reqid 7 mode tunnel
        """
    )


def sent(rig: XfrmRig, destination: IPv4Address = INNER, *, mark: int = 0) -> list[int]:
    """Send a packet; return the protocols of all that left the gateway's interface for it."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.setblocking(False)
        udp.setsockopt(socket.SOL_SOCKET, _SO_MARK, mark)
        udp.bind((str(GATEWAY), 0))
        try:
            udp.sendto(b"payload", (str(destination), 9))
        except OSError:
            return []
    protocols = []
    while True:
        try:
            packet, address = rig.capture.recvfrom(0x10000)
        except BlockingIOError:
            return protocols
        if (address[1], address[2]) == (_ETH_P_IP, _PACKET_OUTGOING):
            protocols.append(packet[9])


@pytest.fixture
def vti() -> Iterator[str]:
    if os.environ.get(UNDER_TEST) != WITH_ESP:
        pytest.skip("needs a kernel with VTIs")
    run(
        f"""
        ip tunnel add vti42 mode vti local {GATEWAY} remote 0.0.0.0 key 42
        ip link set vti42 up
        """
    )
    yield "vti42"
    run("ip tunnel delete vti42")


async def test_route_leads_into_the_interface_with_the_mark(real_rig: XfrmRig, vti: str) -> None:
    install("mark 42")
    assert sent(real_rig) == [_IPPROTO_UDP], "the default route leads past the interface"
    assert await real_rig.kernel.check_routes([ROUTE]) == (None,)
    assert await real_rig.kernel.add_routes([ROUTE]) == (None,)
    assert run(f"ip route show {INNER}").split()[:3] == [str(INNER), "dev", vti]
    assert sent(real_rig) == [_IPPROTO_ESP]
    await real_rig.kernel.delete_routes([INNER])


async def test_nothing_is_sent_by_an_interface_before_the_numbers_are_set(
    real_rig: XfrmRig, vti: str
) -> None:
    run(f"ip route add {INNER} dev {vti}")
    kernel = real_rig.kernel
    await kernel.block_outbound([BLOCK])
    install("mark 42")
    assert sent(real_rig) == []
    (sa,) = await kernel.sas()
    assert sa.sent == 0
    await kernel.unblock_outbound([BLOCK])
    assert sent(real_rig) == [_IPPROTO_ESP]


async def test_interface_that_is_down_or_missing_is_no_way(real_rig: XfrmRig, vti: str) -> None:
    install("mark 42")
    run(f"ip link set {vti} down")
    (refused,) = await real_rig.kernel.check_routes([ROUTE])
    assert str(refused) == "no-interface: 10.99.1.1: interface vti42, which the client's SAs use, is down"
    run("ip xfrm state flush; ip xfrm policy flush")
    install("if_id 7")
    (refused,) = await real_rig.kernel.check_routes([ROUTE])
    assert str(refused) == "no-interface: 10.99.1.1: no XFRM interface has the if_id 7 of the client's SAs"
    assert await real_rig.kernel.add_routes([ROUTE]) == (None,)
    assert sent(real_rig) == []
    assert (await real_rig.kernel.kept.client_routes.repair()).problem == str(refused)
    await real_rig.kernel.delete_routes([INNER])


async def test_route_waits_for_the_interface_that_a_script_makes(real_rig: XfrmRig, vti: str) -> None:
    kernel = real_rig.kernel
    install("mark 43")
    assert await kernel.add_routes([ROUTE]) == (None,)
    assert sent(real_rig) == []
    run(f"ip tunnel change {vti} mode vti local {GATEWAY} remote 0.0.0.0 key 43")
    assert await kernel.kept.client_routes.repair() == (0, "")
    assert sent(real_rig) == [_IPPROTO_ESP]
    await kernel.delete_routes([INNER])


async def test_block_of_all_addresses_holds_for_its_mark_only(real_policy_rig: XfrmRig) -> None:
    blocked = [Traffic(_ANY, None, Scope(mark, 0xFF)) for mark in (1, 2)]
    for call in (real_policy_rig.kernel.block_outbound, real_policy_rig.kernel.block_inbound):
        assert await call([each.block() for each in blocked]) == (None, None)
    assert [bool(sent(real_policy_rig, mark=mark)) for mark in range(3)] == [True, False, False]
    async with open_xfrm_kernel(XfrmSettings()) as later:
        assert not await later.blocked_traffic()
        assert {Traffic(*each) for each in await later.scoped_blocks()} == set(blocked)
        await later.unblock_outbound([blocked[0].block()])
        assert [bool(sent(real_policy_rig, mark=mark)) for mark in range(3)] == [True, True, False]
        await later.unblock_outbound([blocked[1].block()])
    assert policies() == []


async def test_block_of_a_default_route_spares_narrower_tunnels(real_rig: XfrmRig) -> None:
    install("")
    run("ip xfrm policy add src 10.1.0.0/24 dst 0.0.0.0/0 dir out priority 387711")
    wide = Traffic(_ANY, prefix_of(ip_network("10.1.0.0/24")), PLAIN, ChildPolicy())
    await real_rig.kernel.block_outbound([wide.block()])
    assert (sent(real_rig), sent(real_rig, INSIDE)) == ([_IPPROTO_ESP], [])


async def test_shared_block_has_the_best_priority(real_policy_rig: XfrmRig) -> None:
    blocks = [Traffic(prefix_of(SITE), None, PLAIN, ChildPolicy(priority=n)).block() for n in (200, 100, 300)]
    for wanted, priority in ((blocks, 99), (blocks[:1], 199)):
        assert not any(await real_policy_rig.kernel.block_outbound(wanted))
        (listed,) = policies()
        assert f"priority {priority} " in listed
        await real_policy_rig.kernel.unblock_outbound(wanted)


async def test_policies_of_other_scopes_are_not_deleted(real_policy_rig: XfrmRig) -> None:
    for mark in (1, 2):
        run(f"for way in in out; do ip xfrm policy add src 0/0 dst 0/0 dir $way mark {mark}; done")
    await real_policy_rig.kernel.delete_outbound_policies([Traffic(_ANY, _ANY, Scope(1, 2**32 - 1)).block()])
    assert ["mark 0x2/" in each for each in policies()] == [True, True]


async def test_marks_without_an_interface_let_nothing_out_unmarked(real_rig: XfrmRig) -> None:
    """Rules of a firewall may set the mark; or forget to."""
    kernel = real_rig.kernel
    install("mark 7")
    assert await kernel.add_routes([ROUTE]) == (None,)
    assert sent(real_rig) == []
    assert sent(real_rig, mark=7) == [_IPPROTO_ESP]
    await kernel.delete_routes([INNER])
    assert sent(real_rig) == [_IPPROTO_UDP]


async def test_route_of_a_client_that_is_gone_lets_nothing_out(real_rig: XfrmRig) -> None:
    install("")
    assert await real_rig.kernel.add_routes([ROUTE]) == (None,)
    assert sent(real_rig) == [_IPPROTO_ESP]
    # Charon deletes what it made, and tells us.
    run(f"ip xfrm policy delete src 10.1.0.0/24 dst {INNER}/32 dir out; ip xfrm state flush")
    assert sent(real_rig) == []
    assert sent(real_rig, INNER + 1) == [_IPPROTO_UDP]
    await real_rig.kernel.delete_routes([INNER])


async def test_networks_are_routed_and_found_again(real_policy_rig: XfrmRig) -> None:
    kernel = real_policy_rig.kernel
    local = ip_network("10.1.0.0/24")
    assert await kernel.add_routes([ClientRoute(SITE, CLIENT, sources=(local,))]) == (None,)
    listed = run("ip route show proto 118").strip()
    assert listed == f"{SITE} dev under-test scope link src {GATEWAY} metric 118"
    assert sent(real_policy_rig, INSIDE) == []
    async with open_xfrm_kernel(XfrmSettings()) as later:
        assert await later.routes() == (SITE,)
        await later.delete_routes([SITE])
        assert await later.routes() == ()
    assert sent(real_policy_rig, INSIDE) == [_IPPROTO_UDP]


async def test_networks_of_the_gateway_are_not_taken_from_it(real_policy_rig: XfrmRig) -> None:
    before = run("ip route")
    neighbour = GATEWAY + 1
    networks = [ip_network(each) for each in ("10.0.0.0/8", "10.1.0.128/25", "0.0.0.0/1")]
    routes = [ClientRoute(each, CLIENT) for each in (*networks, neighbour)]
    answers = await real_policy_rig.kernel.add_routes(routes)
    assert [str(answer) for answer in answers] == [
        f"refusing to add a route to {route.destination}, "
        "which overlaps this gateway's own network 10.1.0.0/24"
        for route in routes
    ]
    assert run("ip route") == before
    assert policies() == []
    # Unless the gateway itself leased it.
    assert await real_policy_rig.kernel.add_routes([ClientRoute(neighbour, CLIENT, is_leased=True)]) == (
        None,
    )
    await real_policy_rig.kernel.delete_routes([neighbour])


async def test_blocks_of_the_release_before_are_ended(real_policy_rig: XfrmRig) -> None:
    kernel = real_policy_rig.kernel
    await kernel.block_outbound([OutboundBlock((selector(str(INNER)),))])
    assert sent(real_policy_rig) == []
    async with open_xfrm_kernel(XfrmSettings()) as later:
        await later.unblock_outbound([BLOCK])
    assert sent(real_policy_rig) == [_IPPROTO_UDP]


async def test_sas_with_the_mark_of_others_are_found_without_a_listing_of_all(
    real_rig: XfrmRig, vti: str
) -> None:
    install("mark 42")
    kernel, later = real_rig.kernel, SaId(OUT.spi + 1, CLIENT)
    assert await kernel.check_routes([ROUTE]) == (None,)
    run(
        f"ip xfrm state add src {GATEWAY} dst {CLIENT} proto esp spi {later.spi:#x} reqid 7 mode tunnel "
        f"aead 'rfc4106(gcm(aes))' 0x{'22' * 20} 128 mark 42"
    )
    with mock.patch.object(RequestSocket, "dump", autospec=True, side_effect=RequestSocket.dump) as dump:
        assert await kernel.check_routes([ClientRoute(INNER, CLIENT, carriers=(later,))]) == (None,)
        assert await kernel.set_numbers([SetNumbers(id=later, sent=7)]) == (None,)
        assert [sa.sent for sa in await kernel.sas_of([later])] == [7]
        assert await kernel.delete_sas([later]) == (None,)
    assert {call.kwargs["what"] for call in dump.call_args_list} == {"cannot list interfaces"}
    assert [sa.id for sa in await kernel.sas()] == [OUT]
