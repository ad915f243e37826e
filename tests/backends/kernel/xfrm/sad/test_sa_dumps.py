"""Successive dumps of the SAs, and what the table makes of them."""

from types import SimpleNamespace

from gossipsa.backends.kernel.backend import SaChanges
from gossipsa.backends.kernel.xfrm.codec.messages import encode
from gossipsa.backends.kernel.xfrm.codec.uapi import (
    Algorithm,
    Mode,
    UserSaInfo,
    XfrmMessageType,
    pack_address,
)
from gossipsa.backends.kernel.xfrm.sad.sa_dumps import SaDumps
from gossipsa.backends.reconciler.sa_table import SaTable
from tests.backends.kernel.samples import CLIENT, GATEWAY, GCM_KEY


def message(spi, packets):
    info = UserSaInfo(
        destination=pack_address(CLIENT),
        spi=spi.to_bytes(4),
        source=pack_address(GATEWAY),
        family=2,
        mode=Mode.TUNNEL,
        current_packets=packets,
    )
    key = Algorithm(b"rfc4106(gcm(aes))", GCM_KEY, 128)
    return encode(XfrmMessageType.NEWSA, info, [("XFRMA_ALG_AEAD", key)])


async def test_table_follows_the_kernel_and_outdated_sas_do_not_pile_up():
    async def dump(*_, skim, what):
        skim(memoryview(b"".join(message(*each) for each in packets.items())))
        return []

    dumps, table = SaDumps(SimpleNamespace(dump=dump)), SaTable(SimpleNamespace())
    idle, before = dict.fromkeys(range(10, 18), 0), {}
    for busy in ({1: 0, 2: 0}, {1: 0}, {1: 0, 2: 0}, *({1: each} for each in range(20)), {1: 0}):
        packets = idle | busy
        await table.take(SaChanges(await dumps.dump(bytearray())))
        assert {sa.id.spi: sa.packets for sa in table.values()} == packets
        assert {(sa.id.spi, sa.packets) for sa in table.changed} == packets.items() - before.items()
        assert {each.spi for each in table.gone} == before.keys() - packets.keys()
        assert len(dumps._decoded) <= 2 * len(packets)
        before = packets
