"""What the features read from other gateways and disks, and the restart store."""

import zlib
from collections.abc import Iterator

import msgspec

from gossipsa.daemon.features.drift.inventory import Inventory, unpack
from gossipsa.daemon.features.drift.task import decode_answer
from gossipsa.daemon.features.history import ledger
from gossipsa.daemon.features.leases import exchange
from gossipsa.daemon.features.leases.exchange import decode_share, encode_share
from gossipsa.daemon.features.leases.ledger import Range
from gossipsa.daemon.features.leases.ledger_file import decode_ledgers
from gossipsa.daemon.features.leases.share import Share, Tenant
from gossipsa.daemon.features.sessions import messages
from gossipsa.daemon.features.sessions.entries import merge
from gossipsa.daemon.features.sessions.names import names_of
from gossipsa.daemon.features.sessions.search import describe
from gossipsa.daemon.state.restart_store import RecordBlocks, UnusableStoreError
from gossipsa.errors import PeerError
from gossipsa.ipsec.security_association import Identity
from gossipsa.wire.codec import encode
from tests.core.failover.one_gateway import record_of
from tests.daemon.features.sessions.test_entries import A1, given_up, served
from tests.fuzz.target import Syntax, Target, name_of

_BYTES_MAX = 4096


def _use_sessions(data: bytes) -> None:
    for entry, standing in messages.ANSWER_DECODER.decode(data).entries:
        names_of(entry)
        describe(merge(served(A1, 1), entry), standing)


def targets() -> Iterator[Target]:
    entries = ((merge(served(A1, 1), given_up(2)), messages.Standing.NOTHING),)
    yield Target(
        name="sessions-answer",
        run=_use_sessions,
        refuses=(PeerError,),
        seeds=(encode(messages.Answer("", 1, ((2, bytes(16)),), entries)),),
        input_bytes_max=_BYTES_MAX,
        covers=(),
    )
    yield Target(
        name="history-accounts",
        run=lambda data: list(ledger.decode(data)),
        refuses=(),
        seeds=(b'{"author":"a","origin":"b","time":1.5,"addresses":["192.0.2.100"],"moved":2}\n',),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(ledger.decode),),
    )
    yield Target(
        name="restart-store",
        run=_restart_store,
        refuses=(UnusableStoreError,),
        seeds=(_restart_store(b""),),
        input_bytes_max=_BYTES_MAX,
        covers=(),
    )
    yield Target(
        name="drift-answer",
        run=decode_answer,
        refuses=(),
        seeds=(msgspec.msgpack.encode({"inventory": b"packed", "problem": "none"}), b'{"error":"unknown"}'),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_answer),),
    )
    yield Target(
        name="drift-inventory",
        run=lambda data: unpack(zlib.compress(data)),
        refuses=(PeerError,),
        seeds=(msgspec.msgpack.encode(Inventory(loaded={"pool": {"staff": {"dns": ("10.0.0.53",)}}})),),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(unpack),),
        fixed_bytes=1 << 19,
    )
    yield Target(
        name="leases-share",
        run=lambda data: decode_share(data, Range.parse("10.99.0.1+254")),
        refuses=(ValueError,),
        seeds=(
            b'{"served":"3","claimed":"f","top":4,"holder":true}',
            encode_share(Share(top=4, allotted=0xF0, intent=0x100, tenants=(Tenant(1, b"a", b"b"),))),
        ),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_share), name_of(exchange.unpack)),
    )
    pool = {
        "range": "10.99.0.1+6",
        "top": 4,
        "held": "3",
        "parked": {2: Identity(2, b"a")},
        "is_unsure": False,
    }
    yield Target(
        name="leases-file",
        run=_ledgers,
        refuses=(ValueError,),
        seeds=(msgspec.msgpack.encode({"charon": "", "pools": {"staff": pool}}),),
        input_bytes_max=_BYTES_MAX,
        covers=(name_of(decode_ledgers),),
        syntax=Syntax.MESSAGEPACK,
    )


def _restart_store(data: bytes) -> bytes:
    memory = bytearray(data.ljust(_BYTES_MAX, b"\0"))
    blocks = RecordBlocks(memoryview(memory), owner="")
    blocks.read()
    blocks.write(record_of())
    return bytes(memory).rstrip(b"\0")


def _ledgers(data: bytes) -> object:
    ledgers = decode_ledgers(data, "")
    for each in ledgers.values():
        assert each.tail >= 0
        assert all(0 <= offset < each.range.size for offset in each.parked)
    return ledgers
