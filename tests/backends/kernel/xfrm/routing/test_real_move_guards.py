"""The guards of clients whose SAs are absent, on a real kernel (ESP is not needed)."""

import socket
from collections.abc import Callable
from ipaddress import IPv4Address, ip_address

import pytest
import trio
from msgspec.structs import replace

from gossipsa.backends.guards.home_networks import NETWORKS_MAX
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel, XfrmSettings, open_xfrm_kernel
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEVICE
from gossipsa.core.model.effects import NoteClientNetworks
from gossipsa.core.model.settings import AddressSettings
from gossipsa.daemon.clients.upkeep import Upkeep
from gossipsa.daemon.features.guards.move_guards import MoveGuards
from gossipsa.identifiers import BootId, ClientId, GatewayInstance, GatewayName, IpAddress
from gossipsa.ipsec.security_association import ClientState
from tests.backends.kernel.rigs import XfrmRig, run
from tests.backends.kernel.samples import CLIENT, GATEWAY, GATEWAY6, INNER, selector
from tests.backends.kernel.xfrm.routing.test_real_guard_tables import POOL, having
from tests.backends.kernel.xfrm.spd.test_real_policies import FORWARDED_SOURCE, forwards
from tests.daemon.features.guards.test_absent_clients import ONE, client_state

L2TP_PORT = 1701
OFFICE = selector(str(FORWARDED_SOURCE))
OWNER = GatewayInstance(GatewayName("a"), BootId(bytes(16)))


def standby(kernel: XfrmKernel, *copies: ClientState) -> MoveGuards:
    guards = MoveGuards(
        kernel,
        AddressSettings(own=(GATEWAY, GATEWAY6)),
        is_owned=lambda _: False,
        copies=tuple,
        report=lambda report: pytest.fail(report.detail),
    )
    for number, state in enumerate(copies):
        client = ClientId(number.to_bytes(16, "big"))
        guards.note(NoteClientNetworks(home=OWNER.gateway, owner=OWNER, state=state, client=client))
    return guards


def l2tp(gateway: IpAddress = GATEWAY, peer: IpAddress = CLIENT) -> ClientState:
    remote = replace(selector(str(peer)), protocol=socket.IPPROTO_UDP, from_port=L2TP_PORT, to_port=L2TP_PORT)
    return client_state(selector(str(gateway)), remote, gateway=gateway, peer=peer)


def sends(source: IpAddress = GATEWAY, destination: IpAddress = CLIENT, port: int = L2TP_PORT) -> bool:
    with socket.socket(socket.AF_INET if source.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as udp:
        udp.bind((str(source), 0))
        try:
            udp.sendto(b"", (str(destination), port))
        except PermissionError:
            return False
    return True


async def eventually(condition: Callable[[], bool]) -> None:
    with trio.fail_after(20):
        while not condition():  # noqa: ASYNC110 (the kernel sets no event)
            await trio.sleep(0.01)


async def test_site_is_guarded_once_its_address_arrives(real_policy_rig: XfrmRig) -> None:
    kernel, rules = real_policy_rig.kernel, run("ip rule")
    guards = standby(kernel, client_state(OFFICE, selector(str(INNER))))
    await guards.address_arrives(GATEWAY6)
    assert forwards(INNER)
    await guards.address_arrives(GATEWAY)
    assert not forwards(INNER)
    assert forwards(INNER + 1)
    await kernel.absence_guards.replace({}, set())
    assert run("ip rule") == rules


async def test_configured_route_to_the_outside_is_guarded(real_policy_rig: XfrmRig) -> None:
    state = client_state(OFFICE, selector(str(INNER)), peer=IPv4Address("203.0.113.1"))
    with having("route", f"{POOL} via {CLIENT}"):
        await standby(real_policy_rig.kernel, state).address_arrives(GATEWAY)
        assert not forwards(INNER)
        assert forwards(INNER + 1)


async def test_many_clients_need_few_routes(real_policy_rig: XfrmRig) -> None:
    scattered = [INNER + 2 * number for number in range(2 * NETWORKS_MAX)]
    states = [client_state(OFFICE, selector(str(each))) for each in scattered]
    await standby(real_policy_rig.kernel, *states).address_arrives(GATEWAY)
    assert len(run(f"ip -4 route show table all dev {DEVICE}").splitlines()) <= NETWORKS_MAX
    assert not forwards(scattered[-1])


@pytest.mark.parametrize(("gateway", "peer"), [(GATEWAY, CLIENT), (GATEWAY6, ip_address("2001:db8:5::1"))])
async def test_departed_host_loses_only_the_traffic_of_its_sas(
    real_policy_rig: XfrmRig, gateway: IpAddress, peer: IpAddress
) -> None:
    await standby(real_policy_rig.kernel).clients_depart({ONE: l2tp(gateway, peer)})
    assert not sends(gateway, peer)
    assert sends(gateway, peer, L2TP_PORT + 1)


async def test_host_is_guarded_ahead_and_after_a_flush(real_policy_rig: XfrmRig) -> None:
    guards = standby(real_policy_rig.kernel, l2tp(), l2tp(peer=CLIENT + 1))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(guards.run)
        nursery.start_soon(
            Upkeep(
                real_policy_rig.kernel,
                served=tuple,
                report=lambda _: None,
                suspect=lambda *_: None,
                unrepaired_clients=lambda *_: {},
                absent_clients=lambda *_: frozenset(),
            ).run
        )
        await eventually(lambda: not sends())
        run("ip xfrm policy flush")
        await eventually(lambda: not sends())
        assert not sends(destination=CLIENT + 1)
        nursery.cancel_scope.cancel()


async def test_guard_yields_to_any_policy(real_policy_rig: XfrmRig) -> None:
    await standby(real_policy_rig.kernel, l2tp()).address_arrives(GATEWAY)
    run(f"ip xfrm policy add src {GATEWAY} dst {CLIENT} proto udp dport {L2TP_PORT} dir out priority 400000")
    assert sends()


async def test_guards_outlast_a_restart_and_then_expire(real_policy_rig: XfrmRig) -> None:
    site = client_state(OFFICE, selector(str(INNER)))
    await standby(real_policy_rig.kernel, l2tp(), site).address_arrives(GATEWAY)
    async with open_xfrm_kernel(XfrmSettings()) as restarted:
        await restarted.absence_guards.replace({}, set())
        assert (sends(), forwards(INNER)) == (False, False)
        restarted.absence_guards.give_up_inherited()
        await restarted.absence_guards.replace({}, set())
        assert (sends(), forwards(INNER)) == (True, True)
