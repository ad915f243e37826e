"""Limits of numbers hold on a real kernel whatever it makes of a packet.

With esp4_offload a packet of many segments passes an SA as one: a limit of 1,000 packets let 15,061 numbers
pass.
"""

import contextlib
import socket
from pathlib import Path

import pytest
import trio

from gossipsa.backends.kernel.backend import SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.xfrm.codec.offload_modules import has_segmentation
from gossipsa.backends.kernel.xfrm.codec.sa_record import SEGMENT_BYTES_MIN
from gossipsa.backends.kernel.xfrm.codec.segmentation import used_part
from gossipsa.backends.kernel.xfrm.sad.security_associations import SecurityAssociations
from gossipsa.backends.netlink.framing import NETLINK_XFRM
from gossipsa.backends.netlink.sockets import RequestSocket
from tests.backends.kernel.rigs import XfrmRig, find, run
from tests.backends.kernel.samples import INNER, gcm_sa
from tests.backends.kernel.xfrm.far_host import FAR, TO_FAR, far_host, highest_received, sas_near
from tests.backends.kernel.xfrm.guest import guest
from tests.backends.kernel.xfrm.hot_standby.test_real_buffers import client_at, encoded
from tests.daemon.recorders import numbers_of

FIRST = 2**30
RANGE = 24_000
LAST = FIRST + RANGE - 1
FENCE = SetPacketLimit(id=TO_FAR, soft=LAST - 100, hard=LAST)
SILENCE_S = 1.0
WORN_PART = 0.5
"""Of its allowance: more is renewed at the next look, and what TCP has under way is less than the rest."""


@pytest.fixture
def segmentation() -> None:
    """Large packets pass SAs whole, from here on."""
    if has_segmentation(socket.AF_INET):
        return
    if "User Mode Linux" not in Path("/proc/cpuinfo").read_text():
        pytest.skip("the module esp4_offload is not loaded, and this kernel is not ours to change")
    modprobe = Path("/proc/sys/kernel/modprobe").read_text().strip()
    run(f"{modprobe} esp4_offload")


async def test_armed_sas_get_byte_limits_even_if_the_module_is_loaded_later(
    real_rig: XfrmRig, request
) -> None:
    states = [client_at(INNER + 1), client_at(INNER + 2)]
    early = await encoded(real_rig, states[0])
    request.getfixturevalue("segmentation")
    assert has_segmentation(socket.AF_INET)
    assert await real_rig.kernel.buffers.send([early, await encoded(real_rig, states[1])]) == (None, None)
    await real_rig.kernel.delete_routes([INNER + 1, INNER + 2])
    records = await real_rig.kernel.kept.associations.dump_records()
    (limits,) = {(each.info.hard_packets - each.sent, each.info.hard_bytes) for each in records if each.sent}
    (lane,) = numbers_of(states[0])
    assert 0 < limits[0] + limits[1] // SEGMENT_BYTES_MIN < lane.packet_limit - lane.sent
    assert {sa.packet_limit for sa in await real_rig.kernel.sas() if sa.sent} == {lane.packet_limit}


async def is_worn(associations: SecurityAssociations) -> bool:
    """True while limits are to be renewed, and less than half of the numbers are used."""
    return any(
        record.sent < FIRST + RANGE // 2 and used_part(FENCE, record) > WORN_PART
        for record in await associations.dump_records()
        if record.id == TO_FAR
    )


async def send_until_silence(renewed: SecurityAssociations | None = None) -> None:
    """Send by TCP until nothing arrives any more.

    Args:
        renewed: where limits are renewed, which is waited for: on a busy machine TCP would be ahead of it.
    """
    with trio.socket.socket() as tcp:
        await tcp.connect((str(FAR), 9000))
        tcp.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 20)
        with contextlib.suppress(OSError):
            while True:
                with trio.move_on_after(SILENCE_S) as waiting:
                    await tcp.send(bytes(1 << 18))
                if waiting.cancelled_caught:
                    return
                while renewed is not None and await is_worn(renewed):  # noqa: ASYNC110 - the kernel tells
                    await trio.sleep(0.01)


@pytest.mark.parametrize("kernel_cuts", [False, True])
async def test_nothing_above_the_limit_leaves_though_nobody_looks(
    real_rig: XfrmRig, kernel_cuts: bool, request: pytest.FixtureRequest
) -> None:
    if kernel_cuts:
        request.getfixturevalue("segmentation")
    with far_host(), RequestSocket(NETLINK_XFRM, timeout_s=5) as requests:
        associations = SecurityAssociations(requests, window_packets=64)
        assert await associations.add(sas_near()) == (None, None)
        assert await associations.set_packet_limits([FENCE]) == (None,)
        assert await associations.set_numbers([SetNumbers(id=TO_FAR, sent=FIRST - 1)]) == (None,)
        await send_until_silence()
        assert await find(real_rig.kernel, TO_FAR) is None
        assert FIRST + RANGE // 8 < highest_received() <= LAST


async def test_limits_are_renewed_while_numbers_are_left(real_rig: XfrmRig, segmentation: None) -> None:
    kernel = real_rig.kernel
    with far_host(), RequestSocket(NETLINK_XFRM, timeout_s=5) as requests:
        assert await kernel.add_sas(sas_near()) == (None, None)
        assert await kernel.set_packet_limits([FENCE]) == (None,)
        assert await kernel.set_numbers([SetNumbers(id=TO_FAR, sent=FIRST - 1)]) == (None,)
        sa = await find(kernel, TO_FAR)
        assert sa is not None
        assert (sa.sent, sa.packet_limit) == (FIRST - 1, LAST)
        await send_until_silence(SecurityAssociations(requests, window_packets=64))
        # Without, a fifth of them is used.
        assert FIRST + RANGE // 2 < highest_received() <= LAST


async def test_numbers_that_the_kernel_uses_twice_show_in_the_counters(
    real_rig: XfrmRig, segmentation: None, tmp_path: Path
) -> None:
    """Linux does so with packets of virtual machines, at least up to 6.12. The counter reader warns of it."""
    kernel = real_rig.kernel
    sa = gcm_sa(0x7100)
    assert await kernel.add_sas([sa]) == (None,)
    await real_rig.carry(sa)
    with guest(tmp_path) as machine:
        for _ in range(3):
            machine.send_tcp(INNER, segments=10)
        numbers = await real_rig.sent_numbers(30)
    after = await find(kernel, sa.id)
    assert after is not None
    assert (after.packets > after.sent) == (len(set(numbers)) < len(numbers))
