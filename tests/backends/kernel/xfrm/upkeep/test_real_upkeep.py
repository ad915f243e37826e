"""What iproute2 deletes from a real kernel comes back, and what its owner deletes does not."""

import os
import socket
import struct
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

import pytest
import trio
import trio.testing
from pyroute2.netlink.rtnl import RTM_NEWLINK

from gossipsa.backends.kernel.backend import ClientRoute, OutboundBlock, SaId
from gossipsa.backends.kernel.xfrm.codec.uapi import XfrmMessageType
from gossipsa.backends.kernel.xfrm.kernel import XfrmKernel, XfrmSettings, open_xfrm_kernel
from gossipsa.backends.kernel.xfrm.routing.guard_tables import DEVICE
from gossipsa.backends.kernel.xfrm.spd.policies import decode_policy_record, encode_delete
from gossipsa.backends.kernel.xfrm.upkeep.xfrm_watch import GRACE_S
from gossipsa.backends.netlink.framing import NETLINK_XFRM, encode_request
from gossipsa.backends.packets import bpf
from gossipsa.backends.reconciler.client_parts import sa_pairs
from gossipsa.daemon.clients import upkeep as _upkeep
from gossipsa.daemon.clients.upkeep import Upkeep
from tests.backends.kernel.rigs import XfrmRig, run
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, INNER, gcm_sa, selector
from tests.backends.kernel.xfrm.routing.test_real_guard_tables import SITE_ROUTE, guard_pool, having
from tests.backends.kernel.xfrm.routing.test_real_move_guards import OFFICE, eventually
from tests.backends.kernel.xfrm.spd.test_real_policies import policies
from tests.daemon.features.guards.test_absent_clients import client_state

STATE = client_state(OFFICE, selector(str(INNER)), gateway=GATEWAY, peer=CLIENT)
((OUTBOUND, _),) = sa_pairs(STATE)
BLOCK = OutboundBlock((selector(str(INNER + 5)),))
ROUTES = (ClientRoute(INNER, CLIENT, generation=3), SITE_ROUTE, ClientRoute(CLIENT6 + 2**80, CLIENT6))


@dataclass
class Seen:
    upkeep: Upkeep = field(init=False)
    events: list[str] = field(default_factory=list)
    suspects: list[list[SaId] | None] = field(default_factory=list)


@pytest.fixture(autouse=True)
def _quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_upkeep, "RETRY_S", 0.02)
    monkeypatch.setattr(_upkeep, "OVERDUE_S", 0.2)


@asynccontextmanager
async def kept(kernel: XfrmKernel) -> AsyncIterator[Seen]:
    seen = Seen()
    seen.upkeep = Upkeep(
        kernel,
        served=lambda: [STATE],
        report=lambda report: seen.events.append(report.event),
        suspect=seen.suspects.append,
        unrepaired_clients=lambda *_: {},
        absent_clients=lambda *_: frozenset(),
    )
    async with trio.open_nursery() as nursery:
        nursery.start_soon(seen.upkeep.run)
        await trio.testing.wait_all_tasks_blocked()
        yield seen
        nursery.cancel_scope.cancel()
    await kernel.delete_routes(await kernel.routes())


def host() -> tuple[list[str], ...]:
    routes = run("ip route show table all").splitlines()
    ours = [each for each in routes if "proto 118" in each or f"{DEVICE} table 1" in each]
    return sorted(each.replace(" linkdown", "") for each in ours), sorted(policies()), sorted(rules())


def rules() -> list[str]:
    return run("ip rule show priority 32765").splitlines()


async def install(kernel: XfrmKernel) -> None:
    await guard_pool(kernel)
    assert not any(await kernel.guard_departing([ClientRoute(INNER + 9, CLIENT)]))
    assert not any(await kernel.add_routes(ROUTES))
    assert not any(await kernel.block_outbound([BLOCK]))


def add_policies(spi: int = OUTBOUND.spi, *, reqid: int = 0, match: str = "") -> None:
    """Add a CHILD_SA's policies as charon does."""
    add, tunnel = "ip xfrm policy add", f"mode tunnel reqid {reqid}"
    run(f"{add} dst {INNER} {match} dir out tmpl src {GATEWAY} dst {CLIENT} proto esp spi {spi} {tunnel}")
    for way in ("in", "fwd"):
        run(f"{add} src {INNER} {match} dir {way} tmpl src {CLIENT} dst {GATEWAY} proto esp {tunnel}")


def send_like_charon(message: bytearray) -> None:
    struct.pack_into("=I", message, 12, os.getpid())
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_XFRM) as xfrm:
        xfrm.send(message)


@pytest.mark.parametrize(
    "damage",
    [
        "ip route flush proto 118",
        "ip -6 route flush proto 118",
        f"ip route flush table all dev {DEVICE}",
        f"ip link delete {DEVICE}",
        f"ip link set {DEVICE} down",
        "ip rule delete priority 32765",
        "while ip rule delete priority 32765; do :; done",
        "ip xfrm policy flush",
        "ip xfrm policy deleteall",
    ],
)
async def test_deleted_objects_come_back(real_policy_rig: XfrmRig, damage: str) -> None:
    async with kept(real_policy_rig.kernel) as seen:
        await install(real_policy_rig.kernel)
        before = host()
        run(damage)
        assert host() != before
        await eventually(lambda: bool(seen.events) and host() == before)
        assert "suppress_prefixlength" in rules()[0]
        assert set(seen.events) == {"host-repaired"}


async def test_guards_and_blocks_of_an_earlier_instance_come_back(real_policy_rig: XfrmRig) -> None:
    await install(real_policy_rig.kernel)
    before = host()
    async with open_xfrm_kernel(XfrmSettings()) as restarted, kept(restarted):
        run(f"ip link delete {DEVICE}; ip xfrm policy flush; while ip rule delete priority 32765; do :; done")
        await eventually(lambda: host() == before)


async def test_route_that_vanished_with_its_link_is_reported_until_it_is_back(
    real_policy_rig: XfrmRig,
) -> None:
    peer = CLIENT + 2**16
    with having("link", "uplink type veth"), having("route", f"unreachable {peer - 9}/16"):
        run(f"ip address add {peer + 1}/24 dev uplink; ip link set uplink up")
        async with kept(real_policy_rig.kernel) as seen:
            await real_policy_rig.kernel.add_routes([ClientRoute(INNER, peer)])
            before = host()
            run("ip link set uplink down")
            await eventually(lambda: bool(seen.upkeep.unrepaired()))
            assert seen.upkeep.unrepaired()[0].startswith(f"client routes: no route to {peer}")
            run("ip link set uplink up")
            await eventually(lambda: not seen.upkeep.unrepaired())
            assert host() == before
            assert seen.events == ["repair-failed", "host-repaired"]


async def test_sweep_finds_a_replaced_route(
    real_policy_rig: XfrmRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_upkeep, "SWEEP_S", 0.1)
    async with kept(real_policy_rig.kernel):
        await real_policy_rig.kernel.add_routes([ClientRoute(INNER, CLIENT)])
        before = host()
        run(f"ip route replace {INNER} dev lo metric 118")
        await eventually(lambda: host() == before)


async def test_lost_notifications_put_everything_in_doubt(real_policy_rig: XfrmRig) -> None:
    async with open_xfrm_kernel(XfrmSettings(event_buffer_bytes=1)) as kernel, kept(kernel) as seen:
        await kernel.block_outbound([BLOCK])
        before = policies()
        run("seq 50 | sed 's/.*/xfrm policy add dst 10.7.0.& dir out/' | ip -batch -; ip xfrm policy flush")
        await eventually(lambda: policies() == before)
        assert None in seen.suspects


async def test_own_changes_and_other_routes_notify_nobody(real_policy_rig: XfrmRig) -> None:
    kernel = real_policy_rig.kernel
    with kernel.kept.routing_notifications() as routing, kernel.kept.xfrm_notifications() as xfrm:
        await install(kernel)
        await kernel.delete_routes([route.destination for route in ROUTES])
        await kernel.end_departures([INNER + 9])
        await kernel.unblock_outbound([BLOCK])
        with (
            having("route", f"{INNER} dev lo proto bgp"),
            having("route", f"{INNER} dev lo proto 4 table 220"),
        ):
            pass
        kinds = set()
        for each in (routing, xfrm):
            assert await each.read(lambda kind, *_: kinds.add(kind))
        # The guard device of this test may still be coming up.
        assert kinds <= {RTM_NEWLINK}


async def test_nothing_gets_in_before_the_filter(real_policy_rig: XfrmRig, monkeypatch) -> None:
    def attach_late(*arguments, attach=bpf.attach_filter):
        with having("route", f"{INNER} dev lo proto bgp"):
            attach(*arguments)

    monkeypatch.setattr(bpf, "attach_filter", attach_late)
    kinds = set()
    with real_policy_rig.kernel.kept.routing_notifications() as routing:
        assert await routing.read(lambda kind, *_: kinds.add(kind))
    assert kinds <= {RTM_NEWLINK}


async def test_repair_does_not_undo_a_deletion_that_runs_beside_it(real_policy_rig: XfrmRig) -> None:
    kernel, before = real_policy_rig.kernel, host()
    await install(kernel)
    keys = list(kernel.kept.ledger.policies)
    run(f"ip route flush proto 118; ip link set {DEVICE} down; ip xfrm policy flush")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(kernel.kept.client_routes.repair)
        nursery.start_soon(kernel.kept.guard_tables.repair)
        nursery.start_soon(kernel.kept.ledger.put_back, keys)
        nursery.start_soon(kernel.delete_routes, [route.destination for route in ROUTES])
        nursery.start_soon(kernel.end_departures, [INNER + 9])
        nursery.start_soon(kernel.unblock_outbound, [BLOCK])
        await kernel.guard_networks("a", 4, sources=[], destinations=[])
    async with kept(kernel) as seen:
        assert (host(), seen.events) == (before, [])


@pytest.mark.parametrize("damage", ["flush", "deleteall"])
async def test_only_the_policies_of_a_client_with_an_sa_come_back(real_rig: XfrmRig, damage: str) -> None:
    await real_rig.kernel.add_sas([gcm_sa(OUTBOUND.spi), gcm_sa(0x777)])
    add_policies()
    async with kept(real_rig.kernel):
        add_policies(match="mark 7")
        before = host()
        add_policies(0x777, reqid=2, match="proto udp")
        add_policies(0x888, reqid=3, match="proto tcp")
        run(f"ip xfrm policy {damage}")
        await eventually(lambda: host() == before)
        assert await real_rig.send() == 1 or await real_rig.sent_numbers(1) == [1]


async def test_policy_that_the_ike_daemon_deletes_stays_deleted(real_rig: XfrmRig) -> None:
    await real_rig.kernel.add_sas([gcm_sa(OUTBOUND.spi)])
    add_policies()
    async with kept(real_rig.kernel) as seen:
        for policy in list(real_rig.kernel.kept.ledger.policies.values()):
            if record := decode_policy_record(policy, 0, len(policy)):
                send_like_charon(encode_request(XfrmMessageType.UPDPOLICY, policy, ()))
                send_like_charon(encode_delete(record))
        await trio.sleep(2 * GRACE_S)
        assert (policies(), seen.events) == ([], [])


async def test_deleted_sas_are_passed_on_and_never_put_back(real_rig: XfrmRig) -> None:
    own, deleted, flushed = map(gcm_sa, (0x701, 0x702, 0x703))
    await real_rig.kernel.add_sas([own, deleted, flushed])
    async with kept(real_rig.kernel) as seen:
        await real_rig.kernel.delete_sas([own.id])
        run(f"ip xfrm state delete src {GATEWAY} dst {CLIENT} proto esp spi 0x702; ip xfrm state flush")
        await eventually(lambda: None in seen.suspects)
        assert seen.suspects == [[deleted.id], None]
        assert await real_rig.kernel.sas() == ()
