"""Memory that outlasts this process but not the boot, is never swapped, and is readable only by root.

It is a System V segment. A file in /run can be swapped, and so can a memfd while no process has mapped it.
The segment has no key, so no other user can create it first, and daemons on one host cannot collide. A file
names it by its ID and creation time, because IDs are reused. If that file is lost, the segment's first bytes
identify it.
"""

import ctypes
import errno
import mmap
import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from gossipsa.config_files.input_files import file_bytes
from gossipsa.key_files import replace_file

SIZE_BYTES = 268_451_000
"""Enough for 200,000 records; only written pages take memory. The package's `postrm` looks for this size."""

# include/uapi/linux/ipc.h, include/uapi/linux/shm.h
_IPC_PRIVATE = _IPC_RMID = 0
_SHM_LOCK = 11
_SHM_NORESERVE = 0o10000
_MODE = 0o600
_SEGMENTS = Path("/proc/sysvipc/shm")
_NAME_BYTES_MAX = 64

_libc = ctypes.CDLL(None, use_errno=True)
_libc.shmat.restype = ctypes.c_ssize_t


class LockedMemory:
    """Maps the segment that a file names, or an unused one that starts with `label`, or a new one of zeros.

    Raises:
        OSError: this process lacks the rights, or cannot write the file.
    """

    def __init__(self, file: Path, *, label: bytes) -> None:
        if os.geteuid() != 0:
            raise PermissionError(errno.EPERM, "gossipsa does not run as root")
        segment = _named_in(file)
        if segment is None:
            segment = _name(file, label)
        self._segment, self._file = segment, file
        self._address = ctypes.c_void_p(_checked(_libc.shmat(segment, None, 0)))
        self.data = memoryview((ctypes.c_char * SIZE_BYTES).from_address(self._address.value or 0)).cast("B")
        _libc.madvise(self._address, ctypes.c_size_t(SIZE_BYTES), mmap.MADV_DONTDUMP)

    def close(self) -> None:
        """Unmap the segment. No view of `data` may be left."""
        self.data.release()
        _libc.shmdt(self._address)

    def delete(self) -> None:
        """Delete the file, and the segment as soon as it is closed."""
        _libc.shmctl(self._segment, _IPC_RMID, None)
        with suppress(OSError):
            self._file.unlink()


def delete_memory(file: Path) -> None:
    """Delete a file and the segment that it names, if they exist. Raises OSError."""
    if (segment := _named_in(file)) is not None:
        _checked(_libc.shmctl(segment, _IPC_RMID, None))
    file.unlink(missing_ok=True)


def _name(file: Path, label: bytes) -> int:
    """Find or create a segment that no file names, and write its file."""
    segment = next((each for each, _ in _names(is_unused=True) if _starts_with(each, label)), None)
    if segment is None:
        segment = _checked(_libc.shmget(_IPC_PRIVATE, ctypes.c_size_t(SIZE_BYTES), _MODE | _SHM_NORESERVE))
    try:
        _checked(_libc.shmctl(segment, _SHM_LOCK, None))
        replace_file(file, dict(_names()).get(segment, b""), mode=_MODE)
    except OSError:
        _libc.shmctl(segment, _IPC_RMID, None)
        raise
    return segment


def _starts_with(segment: int, label: bytes) -> bool:
    if (address := _libc.shmat(segment, None, 0)) == -1:
        return False
    start = ctypes.string_at(address, len(label))
    _libc.shmdt(ctypes.c_void_p(address))
    return start == label


def _named_in(file: Path) -> int | None:
    with suppress(OSError):
        wanted = file_bytes(file, _NAME_BYTES_MAX)
        return next((segment for segment, name in _names() if name == wanted), None)
    return None


def _names(*, is_unused: bool = False) -> Iterator[tuple[int, bytes]]:
    """Yield the ID and name of each segment that root has created in the way of `_name`."""
    heading, *rows = (line.split() for line in _SEGMENTS.read_text().splitlines())
    for row in (dict(zip(heading, each, strict=True)) for each in rows):
        # The mode includes SHM_LOCKED.
        found = [row[each] for each in ("key", "perms", "size", "uid", "cuid")]
        if found == ["0", "2600", str(SIZE_BYTES), "0", "0"] and not (is_unused and int(row["nattch"])):
            yield int(row["shmid"]), f"{row['shmid']} {row['ctime']}\n".encode()


def _checked(result: int) -> int:
    if result == -1:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result
