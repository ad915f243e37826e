"""Anti-entropy: an owner checks that each replica holds the records that the owner expects.

Every replica is audited once per interval, and also soon after it returns or a client is released. One
fingerprint per shard identifies the shards that differ. Cells of a rateless table (`iblt`) then identify the
records. Missing or outdated records are sent again, and superfluous ones are dropped.

An audit request follows the records in flight on the same TCP connection, so fingerprints cover the versions
sent and a busy owner sees no false differences. Records whose latest version is unacknowledged are left to
normal retransmission.

The replica is stateless: each request contains everything needed to answer it.
"""

import hashlib
import struct
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import reduce
from math import log
from operator import xor

import msgspec

from gossipsa.core.model.record import ClientRecord
from gossipsa.core.model.replication_messages import (
    CELLS_MAX,
    SALT_BYTES,
    SYMBOLS_A_MESSAGE_MAX,
    AskCells,
    AskVersions,
    AuditShards,
    RecordVersion,
    ReleaseRecords,
    ShardDifference,
    TellVersions,
    in_parts,
)
from gossipsa.core.model.shards import SHARD_COUNT
from gossipsa.core.replication.iblt import Cells
from gossipsa.core.replication.replicator import Replicator
from gossipsa.core.replication.store import RecordStore
from gossipsa.identifiers import GatewayInstance, GatewayName

_MS = 1_000_000
_STEP_NS = 25 * _MS
"""Pause between audit requests, so that other work can run. A request does not wait for earlier responses."""
_RETURN_WAIT_NS = 5_000 * _MS
_ANSWER_WAIT_NS = 5_000 * _MS
_RECORDS_A_QUESTION_MAX = 1_024
"""Hashing this many records takes 2 ms. Building their cells, if very many differ, takes 8 ms."""
_DIFFERENCE_COST_FACTOR = 4
_MANY_RELEASED, _MOVING_NS = 256, 10_000 * _MS
_AUDITS_MAX = 64
"""Limit on outstanding audit requests."""
_CELLS_PER_SYMBOL = 1.6
_CELLS_MIN = 12
_FINGERPRINT = struct.Struct("!Q")
_VERSION = struct.Struct("!16sQ16sQ")


def symbol_of(record: ClientRecord | RecordVersion, salt: bytes) -> int:
    """Hash a record's client ID and version to a 64-bit symbol."""
    text = _VERSION.pack(record.client, record.epoch.counter, record.epoch.boot, record.sequence)
    return int.from_bytes(hashlib.blake2b(text, digest_size=8, key=salt).digest(), "big")


def fingerprint(symbols: Iterable[int]) -> int:
    """Combine a set of symbols into one value. Different sets collide only by chance."""
    return reduce(xor, symbols, 0)


class _Audit(msgspec.Struct):
    replica: GatewayInstance
    shards: tuple[int, ...]
    asked_ns: int
    cells: Cells | None = None


class Auditor:
    """The owner's side of an audit.

    Args:
        interval_ns: time between audits of all shards on all replicas.
        entropy: source of salts, which keep an attacker from preparing records with colliding fingerprints.
    """

    def __init__(self, *, replicator: Replicator, interval_ns: int, entropy: Callable[[int], bytes]) -> None:
        self._replicator = replicator
        self._interval_ns = interval_ns
        self._entropy = entropy
        self._waiting: dict[GatewayInstance, deque[int]] = {}
        self._returned_ns: dict[GatewayInstance, int] = {}
        """When to audit each replica that has returned or must learn of a release, earliest first."""
        self._audits: dict[bytes, _Audit] = {}
        self._round_ns: int | None = None
        self._step_ns = 0
        self._differing = self._released = 0

    def compare_all(self, replica: GatewayInstance) -> None:
        """Queue an audit of all shards on a replica, starting with the next tick."""
        self._waiting[replica] = deque(range(SHARD_COUNT))

    def compare_soon(self, replica: GatewayInstance, *, now_ns: int) -> None:
        """Schedule a full audit of a returning replica, after it has had time to receive missed updates."""
        self._returned_ns.pop(replica, None)
        self._returned_ns[replica] = now_ns + _RETURN_WAIT_NS

    def tick(self, *, now_ns: int) -> list[tuple[GatewayName, AuditShards]]:
        """Return the audit requests that are due."""
        if self._round_ns is None:
            self._round_ns = now_ns + self._interval_ns
        elif now_ns >= self._round_ns:
            self._round_ns = now_ns + self._interval_ns
            for replica in self._replicator.replicas():
                if replica not in self._waiting:
                    self.compare_all(replica)
        if self._replicator.take_has_released():
            for replica in self._replicator.replicas():
                self._returned_ns.setdefault(replica, now_ns + _RETURN_WAIT_NS)
        while self._returned_ns and now_ns >= next(iter(self._returned_ns.values())):
            replica = next(iter(self._returned_ns))
            del self._returned_ns[replica]
            if replica in self._replicator.replicas():
                self.compare_all(replica)
        self._forget(now_ns)
        if not self._waiting or now_ns < self._step_ns:
            return []
        self._step_ns = now_ns + _STEP_NS
        if self._is_moving_many():
            self._step_ns = now_ns + _MOVING_NS
            return []
        return self._ask(now_ns)

    def _is_moving_many(self) -> bool:
        """True while many released clients are being taken over. Each would be a difference to decode."""
        before, self._released = self._released, self._replicator.released_count
        return before != self._released > _MANY_RELEASED

    def next_deadline_ns(self) -> int | None:
        """Return when `tick` is next due, or None before the first tick."""
        if self._waiting or self._round_ns is None:
            return self._step_ns if self._waiting else None
        return min(self._round_ns, next(iter(self._returned_ns.values()), self._round_ns))

    def hear_difference(
        self, sender: GatewayInstance, message: ShardDifference
    ) -> AskCells | AskVersions | None:
        """Decode a replica's cells and resend the records it lacks. Return the next request, if any."""
        audit = self._audits.get(message.salt)
        if audit is None or audit.replica != sender or not set(message.shards) <= set(audit.shards):
            return None
        try:
            theirs = Cells.decode(message.cells, first=message.first)
        except ValueError:
            return None
        known = audit.cells
        if not len(theirs) or theirs.end > CELLS_MAX or theirs.first != (0 if known is None else known.end):
            return None
        audit.shards = message.shards
        audit.cells = theirs if known is None else known.followed_by(theirs)
        records = {symbol_of(record, message.salt): record for record in self._records(audit)}
        cells = Cells(records, end=audit.cells.end)
        found = cells.minus(audit.cells).peel(symbols_max=2 * CELLS_MAX)
        if found is None and audit.cells.end < CELLS_MAX:
            first = audit.cells.end
            return AskCells(
                salt=message.salt, shards=audit.shards, first=first, count=min(first, CELLS_MAX - first)
            )
        ours, other = found if found is not None else (frozenset(records), frozenset())
        lacking = [records[symbol].client for symbol in sorted(ours) if symbol in records]
        self._differing += len(lacking)
        if lacking or found is None:
            # Resent records replace the replica's versions. A later audit finds what is superfluous.
            del self._audits[message.salt]
            self._replicator.send_again(audit.replica, lacking)
            return None
        symbols = tuple(sorted(other))[:SYMBOLS_A_MESSAGE_MAX]
        return AskVersions(salt=message.salt, shards=audit.shards, symbols=symbols)

    def hear_versions(self, sender: GatewayInstance, message: TellVersions) -> ReleaseRecords | None:
        """Have a replica drop the unexpected records that it reports, unless they now belong there.

        Returns:
            A repeated release for those clients that we have released, in case the replica missed it.
        """
        released = []
        for version in message.versions:
            if self._replicator.is_released(version.client):
                # mark: release-repeated
                released.append(version)
            else:
                self._differing += self._replicator.drop_if_superfluous(sender, version)
        return ReleaseRecords(versions=tuple(released)) if released else None

    def take_differing(self) -> int:
        """Return the number of differing records found since the last call."""
        differing, self._differing = self._differing, 0
        return differing

    def _ask(self, now_ns: int) -> list[tuple[GatewayName, AuditShards]]:
        questions = []
        live = set(self._replicator.replicas())
        for replica, waiting in list(self._waiting.items()):
            if replica not in live:
                del self._waiting[replica]
                continue
            if len(self._audits) >= _AUDITS_MAX or not self._replicator.has_caught_up(replica):
                # A lagging replica has many known differences, which would be expensive to decode.
                continue
            salt = self._entropy(SALT_BYTES)
            shards, prints, hashed = [], [], 0
            surplus = _DIFFERENCE_COST_FACTOR * self._replicator.surplus_at(replica) // SHARD_COUNT
            while waiting and hashed < _RECORDS_A_QUESTION_MAX:
                shard = waiting.popleft()
                symbols = [symbol_of(each, salt) for each in self._replicator.versions_sent(replica, shard)]
                hashed += len(symbols) + surplus
                shards.append(shard)
                prints.append(fingerprint(symbols))
            if not waiting:
                del self._waiting[replica]
            self._audits[salt] = _Audit(replica=replica, shards=tuple(shards), asked_ns=now_ns)
            packed = b"".join(map(_FINGERPRINT.pack, prints))
            questions.append(
                (replica.gateway, AuditShards(salt=salt, shards=tuple(shards), fingerprints=packed))
            )
        return questions

    def _records(self, audit: _Audit) -> Iterator[ClientRecord]:
        for shard in audit.shards:
            yield from self._replicator.settled_records(audit.replica, shard)

    def _forget(self, now_ns: int) -> None:
        for salt, audit in list(self._audits.items()):
            if now_ns - audit.asked_ns >= _ANSWER_WAIT_NS:
                # No response means no difference, or a broken connection. The next round checks again.
                del self._audits[salt]


class Audited:
    """The replica's side of an audit. It answers only for records of the requesting owner."""

    def __init__(self, store: RecordStore) -> None:
        self._store = store

    def hear_audit(self, owner: GatewayName, message: AuditShards) -> ShardDifference | None:
        """Return cells for the differing shards, or None if all match or the request is malformed."""
        if len(message.fingerprints) != _FINGERPRINT.size * len(message.shards):
            return None
        expected = [number for (number,) in _FINGERPRINT.iter_unpack(message.fingerprints)]
        differing, symbols = [], []
        for shard, wanted in zip(message.shards, expected, strict=True):
            held = self._symbols(owner, shard, message.salt)
            if fingerprint(held) != wanted:
                differing.append(shard)
                symbols += held
        if not differing:
            return None
        cells = Cells(set(symbols), end=_cells_for(len(differing), of=len(message.shards)))
        return ShardDifference(salt=message.salt, shards=tuple(differing), first=0, cells=cells.encode())

    def hear_ask_cells(self, owner: GatewayName, message: AskCells) -> ShardDifference:
        """Return further cells for the same shards."""
        symbols = self._all_symbols(owner, message.shards, message.salt)
        end = min(message.first + message.count, CELLS_MAX)
        cells = Cells(symbols, first=min(message.first, end), end=end)
        return ShardDifference(
            salt=message.salt, shards=message.shards, first=cells.first, cells=cells.encode()
        )

    def hear_ask_versions(self, owner: GatewayName, message: AskVersions) -> list[TellVersions]:
        """Return the record versions behind the requested symbols, split into messages of bounded size."""
        wanted = frozenset(message.symbols)
        versions = [
            version
            for symbol, version in self._all_symbols(owner, message.shards, message.salt).items()
            if symbol in wanted
        ]
        return [TellVersions(versions=part) for part in in_parts(versions)]

    def _symbols(self, owner: GatewayName, shard: int, salt: bytes) -> list[int]:
        return [symbol_of(version, salt) for version in self._store.versions_of_shard(owner, shard)]

    def _all_symbols(
        self, owner: GatewayName, shards: tuple[int, ...], salt: bytes
    ) -> dict[int, RecordVersion]:
        return {
            symbol_of(version, salt): version
            for shard in dict.fromkeys(shards)
            for version in self._store.versions_of_shard(owner, shard)
        }


def _cells_for(differing: int, *, of: int) -> int:
    """Estimate the cells needed when `differing` out of `of` audited shards differ.

    Records hash to shards uniformly, so the number of differing shards gives an estimate of the number of
    differing records. A record that exists in two versions contributes two symbols.
    """
    hit = min(differing, of - 0.5) / of
    records = log(1 - hit) / log(1 - 1 / of) if of > 1 else differing
    return min(CELLS_MAX, max(_CELLS_MIN, round(2 * records * _CELLS_PER_SYMBOL)))
