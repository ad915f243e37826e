"""Stores the ledgers for the next instance of the daemon. charon cannot list thousands of leases."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import msgspec
import trio

from gossipsa._input.input_files import RECORDS_BYTES_MAX, file_bytes
from gossipsa.daemon._features.leases.exchange import Hex
from gossipsa.daemon._features.leases.ledger import Ledger, Range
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


class _Saved(msgspec.Struct):
    charon: str
    """The result of `charon_run`."""
    pools: dict[str, _SavedPool]


class LedgerFile:
    def __init__(self, directory: Path) -> None:
        self._file = directory / FILE_NAME
        self._saved: _Saved | None = None
        self._lock = trio.Lock()

    def read(self, charon: str) -> dict[str, Ledger]:
        """The ledgers by pool; none if the file is missing, invalid or about another run of charon."""
        try:
            return decode_ledgers(file_bytes(self._file, RECORDS_BYTES_MAX), charon)
        except FileNotFoundError:
            pass
        except (OSError, ValueError) as error:
            logger.warning("%s: cannot be used: %s", self._file, error)
        return {}

    async def write(self, charon: str, ledgers: Mapping[str, Ledger]) -> None:
        async with self._lock:
            pools = {
                name: _SavedPool(
                    str(each.range), each.top, f"{each.held:x}", dict(each.parked), each.is_unsure
                )
                for name, each in ledgers.items()
            }
            if (saved := _Saved(charon, pools)) != self._saved:
                self._saved = saved
                await trio.to_thread.run_sync(self._replace, msgspec.msgpack.encode(saved))

    def _replace(self, data: bytes) -> None:
        try:
            replace_file(self._file, data, mode=0o600)
        except OSError as error:
            logger.warning("%s: cannot be written: %s", self._file, error.strerror)
            # A missing ledger is rebuilt, but an outdated one would be believed.
            with suppress(OSError):
                self._file.unlink()


def decode_ledgers(data: bytes, charon: str) -> dict[str, Ledger]:
    """Raises ValueError."""
    try:
        saved = msgspec.msgpack.decode(data, type=_Saved)
    except (RecursionError, msgspec.DecodeError) as error:
        raise ValueError(str(error)) from None
    return {name: _ledger(each) for name, each in saved.pools.items() if saved.charon == charon}


def _ledger(saved: _SavedPool) -> Ledger:
    held = int(saved.held, 16)
    ledger = Ledger(Range.parse(saved.range), saved.top, held, parked=saved.parked, is_unsure=saved.is_unsure)
    first, size = ledger.range
    ends = (saved.top, held.bit_length(), *saved.parked, *(each + 1 for each in saved.parked))
    if int(first) + size > 1 << first.max_prefixlen or not all(0 <= each <= size for each in ends):
        raise ValueError(f"a lease is outside the pool {ledger.range}")
    ledger.given = ledger.claimed
    return ledger
