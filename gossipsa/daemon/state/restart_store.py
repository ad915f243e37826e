"""The restart store: keeps the records of this gateway's own clients for the daemon's next instance.

The memory has a header and a row of blocks, all in 32-bit words. A block has its size, the length of its
record or 0, a checksum, and the record in the wire encoding. The process may be killed at any instruction. So
a record goes to a free block, the length is written last, and only then is the former block freed.
"""

import logging
import zlib
from collections import defaultdict
from pathlib import Path

import trio

from gossipsa.core.model.effects import RememberRecords
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.state.locked_memory import LockedMemory, delete_memory
from gossipsa.identifiers import ClientId
from gossipsa.wire.codec import Decoder, MessageDecodeError, encode

logger = logging.getLogger(__name__)

PROBATION_S = 60.0
"""A daemon that is killed this soon after its start may have hung or run out of memory over a record."""
_CRASHES_MAX = 2
_FORMAT = "gossipsa records 1"
_LABEL, _USED, _CRASHES, _FIRST_BLOCK = range(4)
_SIZE, _LENGTH, _CHECKSUM, _RECORD = range(4)
_WORD_BYTES = 4
_SIZE_STEP = 32
"""Records of similar lengths can reuse each other's blocks."""
_DECODER = Decoder[ClientRecord](ClientRecord)

type _Block = tuple[int, int]
"""Position and size, in words."""


class UnusableStoreError(Exception):
    """The memory is damaged or foreign, or may have made the daemon crash."""


def _label_of(owner: str) -> int:
    return zlib.crc32(f"{_FORMAT} {owner}".encode())


class RecordBlocks:
    """Reads and writes records in a piece of memory.

    Args:
        owner: identifies the gateway and its mesh.
    """

    def __init__(self, data: memoryview, *, owner: str) -> None:
        self._data, self._words = data, data.cast("I")
        self._label = _label_of(owner)
        self._end = _FIRST_BLOCK
        self._blocks: dict[ClientId, _Block] = {}
        self._free: defaultdict[int, list[int]] = defaultdict(list)
        """Positions, by size."""

    def __len__(self) -> int:
        return len(self._blocks)

    @property
    def crashes(self) -> int:
        """How many instances in a row have crashed after reading the records."""
        return self._words[_CRASHES]

    @crashes.setter
    def crashes(self, count: int) -> None:
        self._words[_CRASHES] = count

    def read(self) -> tuple[ClientRecord, ...]:
        """Return the records. Call this once, before any write. Raises UnusableStoreError."""
        words = self._words
        if words[_LABEL] == words[_USED] == words[_FIRST_BLOCK + _SIZE] == 0:
            words[_LABEL] = self._label
        if words[_LABEL] != self._label:
            raise UnusableStoreError("it is damaged, or from another gateway or mesh")
        records: dict[ClientId, ClientRecord] = {}
        end = _FIRST_BLOCK + words[_USED]
        while (at := self._end) < end:
            if end > len(words) or not _RECORD < (size := words[at + _SIZE]) <= end - at:
                raise UnusableStoreError("it is damaged")
            self._end += size
            record = self._decode(at) if words[at + _LENGTH] else None
            known = record and records.get(record.client)
            if record is None or (known is not None and known.version > record.version):
                self._release((at, size))
            else:
                records[record.client] = record
                self._replace(record.client, (at, size))
        return tuple(records.values())

    def write(self, record: ClientRecord) -> bool:
        """Store a record instead of its client's earlier one. Without room, delete that and return False."""
        encoded, words = encode(record), self._words
        size = ((_RECORD + len(encoded) // _WORD_BYTES) // _SIZE_STEP + 1) * _SIZE_STEP
        if free := self._free[size]:
            at = free.pop()
        elif (at := self._end) + size <= len(words):
            self._end += size
            words[at + _SIZE] = size
            words[_USED] = self._end - _FIRST_BLOCK
        else:
            self.delete(record.client)
            return False
        start = (at + _RECORD) * _WORD_BYTES
        self._data[start : start + len(encoded)] = encoded
        words[at + _CHECKSUM] = zlib.crc32(encoded, size)
        words[at + _LENGTH] = len(encoded)
        self._replace(record.client, (at, size))
        return True

    def delete(self, client: ClientId) -> None:
        if (block := self._blocks.pop(client, None)) is not None:
            self._release(block)

    def close(self) -> None:
        self._words.release()

    def _decode(self, at: int) -> ClientRecord:
        size, length, checksum = self._words[at : at + _RECORD]
        encoded = self._data[(at + _RECORD) * _WORD_BYTES : (at + size) * _WORD_BYTES][:length].tobytes()
        try:
            if zlib.crc32(encoded, size) == checksum and (record := _DECODER.decode(encoded)).is_sound:
                return record
        except MessageDecodeError:
            pass
        raise UnusableStoreError("it is damaged")

    def _replace(self, client: ClientId, block: _Block) -> None:
        self.delete(client)
        self._blocks[client] = block

    def _release(self, block: _Block) -> None:
        """Free a block, and overwrite its keys."""
        at, size = block
        self._words[at + _LENGTH] = 0
        start, end = (at + _CHECKSUM) * _WORD_BYTES, (at + size) * _WORD_BYTES
        self._data[start:end] = bytes(end - start)
        self._free[size].append(at)


def store_file(admin_socket: Path) -> Path:
    """Return the file that names the memory of a daemon. It contains no secret."""
    return admin_socket.absolute().with_name(f"{admin_socket.name}.records")


class RestartStore:
    """The daemon's use of the store. Until `open`, or without the rights, it keeps nothing."""

    def __init__(self, admin_socket: Path) -> None:
        self._file = store_file(admin_socket)
        self._memory: LockedMemory | None = None
        self._blocks: RecordBlocks | None = None
        self._crashes = 0
        """The number of crashes, if this instance turns out to be another."""
        self._is_full = False

    def open(self, *, owner: str) -> tuple[ClientRecord, ...]:
        """Return the previous instance's records. Only the daemon that has the admin socket may call this."""
        try:
            try:
                return self._read(owner)
            except UnusableStoreError as error:
                logger.warning(
                    "the restart store is discarded, because %s. Clients' records must come from their "
                    "replicas, or from a rekey",
                    error,
                )
                self.wipe()
                return self._read(owner)
        except (OSError, UnusableStoreError) as error:
            self._unmap()
            logger.warning(
                "there is no restart store (%s), so a restart of gossipsa gets its clients' records only "
                "from replicas. The store needs root, lockable System V memory, and the file %s",
                error,
                self._file,
            )
            return ()

    def keep(self, effect: RememberRecords) -> None:
        if (blocks := self._blocks) is None:
            return
        for client in effect.gone:
            blocks.delete(client)
        for record in effect.records:
            if not blocks.write(record) and not self._is_full:
                self._is_full = True
                logger.warning("the restart store is full; further clients' records are only at replicas")

    async def end_probation(self) -> None:
        await trio.sleep(PROBATION_S)
        if self._blocks is not None:
            self._blocks.crashes = 0

    def wipe(self) -> None:
        """Delete the store, and keep nothing from now on."""
        if self._memory is not None:
            self._memory.delete()
        self._unmap()
        try:
            delete_memory(self._file)
        except OSError as error:
            logger.warning("cannot delete the restart store that %s names: %s", self._file, error.strerror)

    def __enter__(self) -> None:
        pass

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        if self._blocks is not None:
            self._blocks.crashes = self._crashes if error else 0
            if not self._blocks:
                self.wipe()
        self._unmap()

    def _read(self, owner: str) -> tuple[ClientRecord, ...]:
        self._memory = LockedMemory(self._file, label=_label_of(owner).to_bytes(_WORD_BYTES, "little"))
        blocks = self._blocks = RecordBlocks(self._memory.data, owner=owner)
        if blocks.crashes >= _CRASHES_MAX:
            raise UnusableStoreError("it is damaged, or gossipsa has crashed twice after reading it")
        self._crashes = blocks.crashes = blocks.crashes + 1
        records = blocks.read()
        if not records:
            self._crashes = blocks.crashes = 0
        return records

    def _unmap(self) -> None:
        if self._blocks is not None and self._memory is not None:
            self._blocks.close()
            self._memory.close()
        self._blocks = self._memory = None
