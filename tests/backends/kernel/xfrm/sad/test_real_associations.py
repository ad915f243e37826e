"""What the real kernel's SAs have beyond the contract: marks, legacy replay state, lost events."""

import errno
import socket
import time
from unittest import mock

import trio

from gossipsa.backends.kernel.backend import SaExpireEvent, SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.sa_record import decode_usersa_info
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    Group,
    UserSaInfo,
    UserSaInfoField,
    XfrmMessageType,
    pack_address,
)
from gossipsa.backends.kernel.xfrm.kernel import XfrmSettings, open_xfrm_kernel
from gossipsa.backends.kernel.xfrm.preload import COMMON_CIPHERS, preload_ciphers
from gossipsa.backends.netlink.framing import NETLINK_XFRM, split_messages
from gossipsa.backends.netlink.sockets import NetlinkSocket, RequestSocket
from gossipsa.ipsec.replay_window import ReplayWindow
from tests.backends.kernel.rigs import XfrmRig, find, run
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, GATEWAY6, cbc_sa, gcm_sa
from tests.missed_times import expect_in_time

ALGORITHMS = f"auth-trunc 'hmac(sha256)' 0x{'11' * 32} 128 enc 'cbc(aes)' 0x{'22' * 16}"
LEGACY = SaId(0x4000, CLIENT)
MARKED = SaId(0x4001, CLIENT)


def add_by_ip(sa_id: SaId, options: str = "") -> None:
    """Add an SA as strongSwan does without ESN: its replay state is the legacy one."""
    run(
        f"ip xfrm state add src {GATEWAY} dst {sa_id.destination} proto esp spi {sa_id.spi:#x} reqid 3 "
        f"mode tunnel replay-window 32 {ALGORITHMS} {options}"
    )


async def test_legacy_sa_keeps_time_limits_encapsulation_and_window(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    add_by_ip(
        LEGACY,
        "encap espinudp 4500 1024 0.0.0.0 "
        "limit time-soft 3000 limit time-hard 4000 limit byte-hard 123456789",
    )
    recorded = ReplayWindow(window_packets=32, extended=False, top_sequence=70, bitmap=0b1001)
    numbers = SetNumbers(id=LEGACY, sent=50, received=70, window_bitmap=recorded.to_ring())
    assert await kernel.set_numbers([numbers]) == (None,)
    assert await kernel.set_packet_limits([SetPacketLimit(id=LEGACY, soft=60, hard=70)]) == (None,)
    sa = await find(kernel, LEGACY)
    assert sa is not None
    assert (sa.sent, sa.packets, sa.received, sa.packet_limit) == (50, 50, 70, 70)
    assert sa.window_bitmap == recorded.to_ring()
    shown = run("ip -s xfrm state")
    for kept in (
        "anti-replay context: seq 0x46, oseq 0x32, bitmap 0x00000009",
        "encap type espinudp sport 4500 dport 1024",
        "soft 3000(sec), hard 4000(sec)",
        "hard 123456789(bytes)",
        "soft 60(packets), hard 70(packets)",
        "0x" + "22" * 16,
        "reqid 3",
    ):
        assert kept in shown


async def test_marked_sa_is_changed_and_deleted(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    add_by_ip(MARKED, "mark 0x7 mask 0xff")
    gone = SaId(0x4999, CLIENT)
    numbers = [SetNumbers(id=MARKED, sent=9), SetNumbers(id=gone, sent=9)]
    done, refused = await kernel.set_numbers(numbers)
    assert done is None
    assert refused is not None
    assert refused.errno == errno.ESRCH
    assert await kernel.set_packet_limits([SetPacketLimit(id=MARKED, soft=20, hard=21)]) == (None,)
    assert [sa.id for sa in await kernel.sas_of([gone, MARKED])] == [MARKED]
    sa = await find(kernel, MARKED)
    assert sa is not None
    assert (sa.sent, sa.packet_limit) == (9, 21)
    assert await kernel.delete_sas([gone, MARKED]) == (None, None)
    assert await kernel.sas() == ()


async def test_missing_sa_and_new_mark_cost_no_dump(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    assert await kernel.delete_sas([MARKED]) == (None,)
    add_by_ip(MARKED, "mark 0x7 mask 0xff")
    with mock.patch.object(RequestSocket, "dump", autospec=True, side_effect=RequestSocket.dump) as dump:
        assert await kernel.delete_sas([LEGACY, MARKED]) == (None, None)
    assert not dump.called
    assert await kernel.sas() == ()


async def test_only_changed_sas_are_decoded_again(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    add_by_ip(LEGACY)
    add_by_ip(MARKED, "mark 0x7 mask 0xff")
    idle = await find(kernel, MARKED)
    assert await kernel.set_numbers([SetNumbers(id=LEGACY, received=70)]) == (None,)
    assert (await find(kernel, LEGACY)).received == 70
    assert await find(kernel, MARKED) is idle


async def test_ike_daemon_hears_that_sas_expire_and_they_stay(real_rig: XfrmRig) -> None:
    kernel, gone = real_rig.kernel, SaId(0x4999, CLIENT)
    add_by_ip(LEGACY)
    add_by_ip(MARKED, "mark 0x7 mask 0xff")
    heard = NetlinkSocket(NETLINK_XFRM, receive_buffer_bytes=65_536, groups=(Group.EXPIRE,))
    try:
        *done, refused = await kernel.expire_softly([LEGACY, MARKED, gone])
        assert done == [None, None]
        assert refused is not None
        assert refused.errno == errno.ESRCH
        told = []
        with trio.fail_after(5):
            while len(told) < 2:
                buffer = await heard.receive()
                for message in split_messages(buffer):
                    info = decode_usersa_info(buffer, message.start, message.end)
                    is_hard = buffer[message.start + UserSaInfoField.layout.size]
                    told.append((int.from_bytes(info.spi, "big"), is_hard))
    finally:
        heard.close()
    assert told == [(LEGACY.spi, 0), (MARKED.spi, 0)]
    assert len(await kernel.sas()) == 2
    assert kernel.limit_events().statistics().current_buffer_used == 0


async def test_larval_sa_is_not_listed(real_rig: XfrmRig) -> None:
    run(f"ip xfrm state allocspi src {GATEWAY} dst {CLIENT} proto esp mode tunnel min 0x5000 max 0x5000")
    assert await real_rig.kernel.sas() == ()
    assert await real_rig.kernel.delete_sas([SaId(0x5000, CLIENT)]) == (None,)
    assert run("ip xfrm state").strip() == ""


async def test_installed_sas_are_what_ip_would_install(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    await kernel.add_sas([gcm_sa(1, encapsulation=(4500, 1024)), cbc_sa(2), gcm_sa(3, CLIENT6, GATEWAY6)])
    ours = run("ip xfrm state")
    run("ip xfrm state flush")
    gcm = "flag esn replay-window 64 aead 'rfc4106(gcm(aes))' 0x000102030405060708090a0b0c0d0e0f10111213 128"
    cbc = (
        "flag af-unspec replay-window 64 auth-trunc 'hmac(sha256)' "
        f"0x{bytes(range(32)).hex()} 128 enc 'cbc(aes)' 0x{bytes(range(16)).hex()}"
    )
    for ends, spi, rest in (
        (f"src {GATEWAY} dst {CLIENT}", 1, f"flag af-unspec {gcm} encap espinudp 4500 1024 0.0.0.0"),
        (f"src {GATEWAY} dst {CLIENT}", 2, cbc),
        (f"src {GATEWAY6} dst {CLIENT6}", 3, f"flag af-unspec {gcm}"),
    ):
        run(f"ip xfrm state add {ends} proto esp spi {spi} mode tunnel {rest}")
    assert run("ip xfrm state") == ours


async def test_many_sas_are_changed_in_several_batches(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    ids = [SaId(0x10000 + number, CLIENT) for number in range(600)]
    assert set(await kernel.add_sas([gcm_sa(sa_id.spi) for sa_id in ids])) == {None}
    numbers = [SetNumbers(id=sa_id, sent=sa_id.spi) for sa_id in ids]
    assert set(await kernel.set_numbers(numbers)) == {None}
    limits = [SetPacketLimit(id=sa_id, soft=sa_id.spi + 1, hard=sa_id.spi + 2) for sa_id in ids]
    assert set(await kernel.set_packet_limits(limits)) == {None}
    listed = {sa.id: (sa.sent, sa.packets, sa.packet_limit) for sa in await kernel.sas()}
    assert listed == {sa_id: (sa_id.spi, sa_id.spi, sa_id.spi + 2) for sa_id in ids}
    assert set(await kernel.delete_sas(ids)) == {None}
    assert await kernel.sas() == ()


async def test_few_sas_cost_the_same_among_many(real_rig: XfrmRig) -> None:
    kernel = real_rig.kernel
    few = [SaId(0x20000 + number, CLIENT) for number in range(50)]
    await kernel.add_sas([gcm_sa(sa_id.spi) for sa_id in few])

    async def seconds() -> float:
        """Of processor time, which some kernels count in steps of 10 ms: once would be too few."""
        start = time.process_time()
        for _ in range(30):
            assert len(await kernel.sas_of(few)) == len(few)
            limits = [SetPacketLimit(id=sa_id, soft=2**30, hard=2**31) for sa_id in few]
            assert set(await kernel.set_packet_limits(limits)) == {None}
        return time.process_time() - start

    alone = await seconds()
    many = [gcm_sa(0x30000 + number) for number in range(5000)]
    assert set(await kernel.add_sas(many)) == {None}
    # A listing of all takes ten times as long.
    among_many = await seconds()
    expect_in_time(among_many < 4 * alone, (alone, among_many), has_ended=True)


async def test_lost_events_lead_to_a_listing(real_rig: XfrmRig) -> None:
    reached = SaId(0x6000, CLIENT)
    async with open_xfrm_kernel(XfrmSettings(event_buffer_bytes=4096)) as kernel:
        await kernel.add_sas([gcm_sa(reached.spi), gcm_sa(0x6001)])
        await kernel.set_packet_limits([SetPacketLimit(id=reached, soft=5, hard=9)])
        await kernel.set_numbers([SetNumbers(id=reached, sent=5)])
        # Whoever may configure XFRM may have events sent; these are about the SA that reached nothing.
        other = UserSaInfo(
            destination=pack_address(CLIENT), spi=b"\0\0\x60\1", family=socket.AF_INET, source=bytes(16)
        )
        expire = encode(XfrmMessageType.EXPIRE, other)
        with RequestSocket(NETLINK_XFRM, timeout_s=5) as requests:
            await requests.execute([bytearray(expire) for _ in range(200)])
        with trio.fail_after(5):
            assert await kernel.limit_events().receive() == SaExpireEvent(reached, hard=False)
        assert kernel.counters.event_overflows >= 1
        assert kernel.counters.failed_resyncs == 0


async def test_common_ciphers_are_there_and_leave_nothing_behind(real_rig: XfrmRig) -> None:
    assert await preload_ciphers(COMMON_CIPHERS) == ()
    assert await real_rig.kernel.sas() == ()
