"""Stores the ledgers for the next instance of the daemon. charon cannot list thousands of leases.

A ledger is valid for one run of charon, so the file is beside the admin socket, in /run, where no disk can
fail it. That is also the only such directory that a daemon upgraded in place can write to.

Version 0.5.0 stored the ledgers in the state directory. That file counts until a newer one supersedes it.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from gossipsa.config_files.input_files import RECORDS_BYTES_MAX, file_bytes
from gossipsa.daemon.features.leases.allotment import reserve_of
from gossipsa.daemon.features.leases.exchange import Hex, pack, unpack
from gossipsa.daemon.features.leases.ledger import Ledger, Range, below, between
from gossipsa.ipsec.security_association import Identity
from gossipsa.key_files import replace_file

logger = logging.getLogger(__name__)

FILE_NAME = "leases"


class _SavedPool(msgspec.Struct):
    range: str
    top: int
    held: Hex
    parked: dict[int, Identity]
    is_unsure: bool
    allotted: bytes | None = None


class _Saved(msgspec.Struct):
    charon: str
    """The result of `charon_run`."""
    pools: dict[str, _SavedPool]
    supersedes: str = ""
    """Identifies an outdated file in the state directory."""


def runtime_file(admin_socket: Path) -> Path:
    return admin_socket.absolute().with_name(f"{admin_socket.name}.{FILE_NAME}")


class LedgerFile:
    def __init__(self, state_directory: Path, admin_socket: Path) -> None:
        self._file, self._former = runtime_file(admin_socket), state_directory / FILE_NAME
        self._found = ""
        """Identifies the file that the state directory had when this daemon started."""
        with suppress(OSError):
            status = self._former.stat()
            self._found = f"{status.st_ino}:{status.st_mtime_ns}"
        self._saved: _Saved | None = None
        self._is_failing = False
        self._lock = trio.Lock()

    def read(self, charon: str) -> dict[str, Ledger]:
        """The ledgers by pool; none if the files are missing, invalid or about another run of charon."""
        ledgers: dict[str, Ledger] = {}
        for file in (self._file, self._former):
            try:
                data = file_bytes(file, RECORDS_BYTES_MAX)
                ledgers = decode_ledgers(data, charon) or ledgers
                if _decode(data).supersedes == self._found:
                    break
            except FileNotFoundError:
                pass
            except (OSError, ValueError) as error:
                logger.warning("%s: cannot be used: %s", file, error)
        return ledgers

    async def write(self, charon: str, ledgers: Mapping[str, Ledger]) -> None:
        async with self._lock:
            pools = {
                name: _SavedPool(
                    str(each.range),
                    each.top,
                    f"{each.held:x}",
                    dict(each.parked),
                    each.is_unsure,
                    pack(each.allotted),
                )
                for name, each in ledgers.items()
            }
            if (saved := _Saved(charon, pools, self._found)) != self._saved:
                await trio.to_thread.run_sync(self._replace, saved)

    def _replace(self, saved: _Saved) -> None:
        try:
            replace_file(self._file, msgspec.msgpack.encode(saved), mode=0o600)
            self._saved, self._is_failing = saved, False
        except OSError as error:
            if not self._is_failing:
                logger.warning("%s: cannot be written: %s", self._file, error.strerror)
            self._saved, self._is_failing = None, True
            # A missing ledger is rebuilt, but an outdated one would be believed.
            with suppress(OSError):
                self._file.unlink()


def decode_ledgers(data: bytes, charon: str) -> dict[str, Ledger]:
    """Raises ValueError."""
    saved = _decode(data)
    return {name: _ledger(each) for name, each in saved.pools.items() if saved.charon == charon}


def _decode(data: bytes) -> _Saved:
    try:
        return msgspec.msgpack.decode(data, type=_Saved)
    except (RecursionError, msgspec.DecodeError) as error:
        raise ValueError(str(error)) from None


def _ledger(saved: _SavedPool) -> Ledger:
    held = int(saved.held, 16)
    ledger = Ledger(Range.parse(saved.range), saved.top, held, parked=saved.parked, is_unsure=saved.is_unsure)
    first, size = ledger.range
    ends = (saved.top, held.bit_length(), *saved.parked, *(each + 1 for each in saved.parked))
    if int(first) + size > 1 << first.max_prefixlen or not all(0 <= each <= size for each in ends):
        raise ValueError(f"a lease is outside the pool {ledger.range}")
    ledger.given = ledger.claimed
    # Before 0.8.0, a ledger had no `allotted`, and the other gateways left it this reserve.
    reserve = between(saved.top, saved.top + reserve_of(size))
    ledger.allotted = below(size) & (reserve if saved.allotted is None else unpack(saved.allotted))
    return ledger
