"""A table that follows the real kernel's events is as fresh as a dump, and costs nothing for idle SAs."""

import socket
from contextlib import suppress
from pathlib import Path
from random import Random

import pytest
import trio

from gossipsa.backends.kernel.backend import SaId, SetNumbers, SetPacketLimit
from gossipsa.backends.kernel.xfrm.sad import sa_events
from gossipsa.backends.netlink.framing import NETLINK_XFRM
from gossipsa.backends.netlink.sockets import NetlinkSocket
from gossipsa.backends.reconciler.runtime import TrioRuntime
from gossipsa.backends.reconciler.sa_table import SaTable
from gossipsa.ipsec.esp import EspKeys, seal_esp
from tests.backends.kernel.rigs import run
from tests.backends.kernel.samples import CLIENT, CLIENT6, GATEWAY, GATEWAY6, GCM_KEY, INNER, gcm_sa

AEAD = f"aead 'rfc4106(gcm(aes))' 0x{GCM_KEY.hex()} 128"
ESN = "flag esn replay-window 64"
TIMER, PACKETS = (Path(f"/proc/sys/net/core/xfrm_aevent_{each}") for each in ("etime", "rseqth"))


class Readings:
    def __init__(self, kernel):
        self.kernel, self.follower, self.table = kernel, kernel.kept.follower, SaTable(TrioRuntime())

    async def begin(self):
        await self.follower.subscribe()
        await self.read(after_s=1.2)

    async def read(self, after_s=0.0):
        """Check that the table equals a dump. Return how many SAs were fetched, or None for a dump."""
        await trio.sleep(after_s)
        changes = await self.kernel.sa_changes(self.table)
        await self.table.take(changes)
        assert self.table == {sa.id: sa for sa in await self.kernel.sas()}
        return None if changes.gone is None else len(changes.sas)


@pytest.fixture
def readings(real_rig):
    TIMER.write_text("10"), PACKETS.write_text("2")
    return Readings(real_rig.kernel)


def tunnel(number=1, *, ends=(GATEWAY, CLIENT), scope="", window="replay-window 32"):
    """Add a CHILD_SA as charon does. Return the inner address that it reaches, and its outbound SA."""
    inner = f"10.99.2.{number}" if ends[0].version == 4 else f"fd00:99::{number}"
    there, back = (f"src {a} dst {b} proto esp" for a, b in (ends, ends[::-1]))
    rest = f"reqid {number} mode tunnel"
    run(
        f"""
        ip xfrm state add {back} spi {0x1000 + number} {rest} {AEAD} {window} {scope}
        ip xfrm state add {there} spi {0x2000 + number} {rest} {AEAD} {window * (window == ESN)} {scope}
        ip xfrm policy add dst {inner} dir out {scope} tmpl {there} {rest}
        """
    )
    return inner, SaId(0x2000 + number, ends[1])


def sealed(spi, number, *, esn):
    inner = bytes.fromhex("45000014000000004011") + bytes(2) + INNER.packed + GATEWAY.packed
    keys = EspKeys(encryption=20, integrity=None, encryption_key=GCM_KEY)
    numbers = {"sequence_low": number, "sequence_high": 0 if esn else None}
    return seal_esp(spi=spi, **numbers, keys=keys, payload=inner, next_header=4, iv=number.to_bytes(8))


def send(inner, packets=1, *, mark=0):
    with socket.socket(socket.AF_INET6 if ":" in inner else socket.AF_INET, socket.SOCK_DGRAM) as udp:
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, mark)
        for _ in range(packets):
            with suppress(OSError):
                udp.sendto(b"payload", (inner, 9))


@pytest.mark.parametrize("is_older", [False, True], ids=["new", "older than the sysctls"])
@pytest.mark.parametrize(
    ("kind", "sending"),
    [
        pytest.param({}, {}, id="plain"),
        pytest.param({"window": ESN}, {}, id="ESN"),
        pytest.param({"window": "replay-window 128"}, {}, id="wide window"),
        pytest.param({"ends": (GATEWAY6, CLIENT6)}, {}, id="IPv6"),
        pytest.param({"scope": "mark 42"}, {"mark": 42}, id="mark"),
        pytest.param({"scope": "if_id 7"}, None, id="XFRM interface"),
    ],
)
async def test_each_reading_has_every_packet_and_fetches_only_the_used_sa(
    readings, request, kind, sending, is_older
):
    if sending is None:
        run("ip link add ipsec7 type xfrm if_id 7; ip link set ipsec7 up; ip route add 10.99.2.1 dev ipsec7")
        request.addfinalizer(lambda: run("ip link delete ipsec7"))
    if not is_older:
        await readings.begin()
    inner, outbound = tunnel(**kind)
    tunnel(2)
    await (readings.begin() if is_older else readings.read(1))
    assert await readings.read(1) == 0
    with NetlinkSocket(NETLINK_XFRM, receive_buffer_bytes=1 << 20, groups=[5]) as listener:
        for packets, after_s in ((1, 0), (1, 0), (50, 0.3), (1, 0.7), (1, 1), (0, 0), (1, 0)):
            send(inner, packets, **sending or {})
            assert await readings.read(after_s) == 1
        assert len(list(iter(listener.receive_nowait, None))) <= 5
    assert (readings.table[outbound].sent, readings.table[outbound].packets) == (55, 55)
    await readings.read(1)
    assert await readings.read(1) == 0


@pytest.mark.parametrize("window", ["replay-window 32", "replay-window 128", ESN, ""])
async def test_inbound_packets_are_seen_with_any_window_or_none(readings, real_rig, window):
    await readings.begin()
    ends = f"src {CLIENT} dst {GATEWAY} proto esp spi 4097 reqid 1 mode tunnel"
    run(f"ip xfrm state add {ends} {AEAD} {window}")
    await readings.read(1)
    await readings.read(1)
    # The second is out of order, and changes only the bitmap.
    for count, number in enumerate((5, 3, 6), 1):
        await real_rig.receive(sealed(4097, number, esn=window == ESN))
        assert await readings.read() == 1
        assert readings.table[SaId(4097, GATEWAY)].packets == count


async def test_changes_without_traffic_are_seen(readings):
    await readings.begin()
    kernel, (inner, outbound) = readings.kernel, tunnel(scope="mark 42")
    await kernel.add_sas([gcm_sa(0x701), gcm_sa(0x702)])
    assert await readings.read() == 4
    await readings.read(1)
    await kernel.set_numbers([SetNumbers(id=outbound, sent=2**28)])
    assert await readings.read(1) == 1
    await kernel.set_packet_limits([SetPacketLimit(id=outbound, soft=2**28 + 1, hard=2**28 + 2)])
    assert await readings.read(1) == 1
    send(inner, 5, mark=42)
    await kernel.delete_sas([SaId(0x701, CLIENT)])
    assert await readings.read(1) == 0
    assert set(readings.table.gone) == {outbound, SaId(0x701, CLIENT)}
    run("ip xfrm state flush")
    assert await readings.read() is None
    assert not readings.table


async def test_lost_events_cause_dumps_until_the_timers_have_expired(readings):
    await readings.begin()
    inners = [tunnel(number)[0] for number in range(1, 9)]
    await readings.read(1)
    await readings.read(1)
    readings.follower._events._plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
    for _ in range(2):
        for inner in inners:
            send(inner)
        assert await readings.read() is None
    await readings.read(1)
    await readings.read(1)
    send(inners[-1])
    assert await readings.read() == 1


async def test_a_cancelled_reading_loses_nothing(readings, monkeypatch):
    async def hang(*_, **__):
        await trio.sleep_forever()

    inner, _ = tunnel()
    await readings.begin()
    await readings.read(1)
    send(inner)
    with monkeypatch.context() as patch, trio.move_on_after(1.5):
        patch.setattr(readings.kernel.kept.associations, "find", hang)
        await readings.read()
    assert await readings.read() is None


async def test_read_only_sysctls_mean_dumps_and_no_listener(readings, caplog):
    inner, _ = tunnel()
    run("mount --bind -o ro /proc/sys/net/core /proc/sys/net/core")
    try:
        await readings.begin()
        send(inner)
        assert [await readings.read(1) for _ in range(2)] == [None, None]
    finally:
        run("umount /proc/sys/net/core")
    assert readings.follower._events is None
    assert "each reading lists all SAs" in caplog.text


async def test_sysctls_that_were_changed_are_set_again(readings):
    await readings.begin()
    TIMER.write_text("600")
    tunnel()
    assert await readings.read() is None
    assert sa_events.has_default_thresholds()


async def test_the_audit_finds_an_sa_without_a_timer_which_then_stays_fresh(readings):
    TIMER.write_text("0")
    inner, _ = tunnel()
    await readings.begin()
    assert await readings.read(1) == 0
    send(inner)
    await readings.follower.audit()
    assert await readings.read() == 1
    for after_s in (0, 1, 1.5, 0):
        send(inner)
        assert await readings.read(after_s) == 1


async def test_random_traffic_at_any_interval(readings):
    await readings.begin()
    draw = Random(1)
    inners = [tunnel(number, window=(ESN, "replay-window 32")[number % 2])[0] for number in range(1, 9)]
    for _ in range(100):
        for _ in range(draw.randrange(3)):
            await trio.sleep(draw.choice((0.01, 0.1, 0.4, 0.8)) * draw.random())
            send(draw.choice(inners), draw.randrange(1, 4))
        await readings.read()


async def test_more_sas_than_one_system_call_receives(readings):
    await readings.kernel.add_sas([gcm_sa(spi) for spi in range(0x1000, 0x1400)])
    await readings.begin()
    await readings.kernel.set_numbers([SetNumbers(id=SaId(0x1000 + at, CLIENT), sent=9) for at in range(300)])
    assert await readings.read(1) == 300
    await readings.follower.audit()
    assert await readings.read(1) == 0


async def test_an_sa_from_the_time_of_a_longer_timer_stays_fresh(readings):
    await readings.begin()
    TIMER.write_text("50")
    inner, _ = tunnel()
    await readings.read()
    assert TIMER.read_text() == "8\n"
    for _ in range(6):
        send(inner)
        await readings.read(after_s=1.2)
    assert await readings.read() is not None
