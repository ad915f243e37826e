"""gossipsa follows an SA that the real kernel migrates, although no SA is reported as deleted or new.

Few kernels can migrate single SAs, so the last tests send the notification themselves.
"""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
import trio

from gossipsa.backends.kernel.backend import SaId
from gossipsa.backends.kernel.xfrm.codec.uapi import Mark
from gossipsa.backends.kernel.xfrm.sad.new_marks import NewMarks
from gossipsa.backends.kernel.xfrm.sad.traffic import Traffic, TrafficLedger, TrafficMeter
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.identifiers import IpAddress
from tests.backends.kernel.rigs import XfrmRig, find, run
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, GATEWAY6, gcm_sa
from tests.backends.kernel.xfrm.migrating import announce, migrate
from tests.backends.kernel.xfrm.routing.test_real_move_guards import eventually
from tests.backends.kernel.xfrm.sad.test_real_associations import MARKED, add_by_ip
from tests.backends.kernel.xfrm.upkeep.test_real_upkeep import kept


@asynccontextmanager
async def running(meter: TrafficMeter) -> AsyncIterator[None]:
    async with trio.open_nursery() as nursery:
        nursery.start_soon(meter.run)
        yield
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    "path",
    [
        [(CLIENT + 1, GATEWAY)],
        [(CLIENT, GATEWAY)],
        [(CLIENT + 1, GATEWAY), (CLIENT, GATEWAY)],
        [(CLIENT6, GATEWAY6), (CLIENT + 1, GATEWAY)],
    ],
    ids=["away", "in place", "and back", "through IPv6"],
)
async def test_traffic_is_counted_once(real_rig: XfrmRig, path: list[tuple[IpAddress, IpAddress]]) -> None:
    kernel, ledger, sa = real_rig.kernel, TrafficLedger(), gcm_sa(0x701)
    meter, ids = kernel.traffic_meter(ledger), [sa.id]
    async with running(meter):
        await kernel.add_sas([sa])
        await real_rig.carry(sa)
        await real_rig.send()
        await meter.read(ids)
        await real_rig.send()
        for destination, source in path:
            ids.append(migrate(ids[-1], destination, source))
            await meter.read(ids)
    final = await find(kernel, ids[-1])
    assert final is not None
    assert final.packets == 2
    assert tuple(map(sum, zip(*map(ledger.take, ids), strict=True))) == (final.octets, 2)


async def test_sa_with_a_mark_of_its_own_is_found_and_deleted(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    assert await kernel.delete_sas([MARKED]) == (None,)
    add_by_ip(MARKED, "mark 0x7 mask 0xff")
    moved = migrate(MARKED, CLIENT + 1, GATEWAY, Mark(0x7, 0xFF))
    assert await kernel.delete_sas([moved]) == (None,)
    assert not run("ip xfrm state list")


@pytest.fixture
def _any_sender(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let sockets accept what `announce` sends. They normally accept only the kernel's messages."""

    def receive_nowait(self: NetlinkSocket) -> memoryview | None:
        try:
            return memoryview(self._buffer)[: self._plain.recv_into(self._buffer)]
        except BlockingIOError:
            return None

    monkeypatch.setattr(NetlinkSocket, "receive_nowait", receive_nowait)


@pytest.mark.usefixtures("_any_sender")
async def test_notification_carries_the_counters_over(real_policy_rig: XfrmRig) -> None:
    ledger, before = TrafficLedger(), SaId(0x701, CLIENT)
    meter = real_policy_rig.kernel.traffic_meter(ledger)
    ledger.read(before, Traffic(1_000_000, 1_000), changes_before=ledger.changes)
    async with running(meter):
        after = announce(before, CLIENT6, GATEWAY6)
        await meter.read([])
    ledger.read(after, Traffic(1_000_500, 1_001), changes_before=ledger.changes)
    assert (ledger.take(before), ledger.take(after)) == (Traffic(1_000_000, 1_000), Traffic(500, 1))


@pytest.mark.usefixtures("_any_sender")
async def test_notification_gives_the_mark_of_the_new_id(real_policy_rig: XfrmRig) -> None:
    del real_policy_rig  # pytest-trio runs an async fixture only if it is an argument.
    with NewMarks() as marks:
        announce(SaId(0x701, CLIENT), CLIENT + 1, GATEWAY)
        moved = announce(MARKED, CLIENT + 1, GATEWAY, Mark(0x7, 0xFF))
        assert marks.take() == {moved: Mark(0x7, 0xFF)}


@pytest.mark.usefixtures("_any_sender")
async def test_notification_has_the_client_inspected(real_policy_rig: XfrmRig) -> None:
    sa = SaId(0x701, CLIENT)
    async with kept(real_policy_rig.kernel) as seen:
        announce(sa, CLIENT + 1, GATEWAY)
        await eventually(lambda: bool(seen.suspects))
        assert seen.suspects == [[sa]]
