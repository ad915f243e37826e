"""Reads whole files with a size limit, so that a wrong path or a damaged file cannot exhaust the memory."""

import errno
import stat
from pathlib import Path

_MIB = 1 << 20
CONFIGURATION_BYTES_MAX = _MIB
"""For gossipsa's own configuration."""
FILE_BYTES_MAX = 16 * _MIB
"""For other programs' configurations, which may list thousands of peers, and for small state files."""
RECORDS_BYTES_MAX = 256 * _MIB
"""For files that gossipsa writes with a record for each client or mesh identity."""
_CHUNK_BYTES = 1 << 16


def file_bytes(file: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """The content of a file. Raises OSError, with EFBIG if the file is larger than the limit."""
    with file.open("rb") as opened:
        data = bytearray()
        # A pipe or a device reports no size.
        size = file.stat().st_size
        while max(size, len(data)) <= bytes_max:
            if not (chunk := opened.read(_CHUNK_BYTES)):
                return bytes(data)
            data += chunk
    cause = f"it is larger than {bytes_max / _MIB:g} MiB; check that it is the right file"
    raise OSError(errno.EFBIG, cause, str(file))


def path_exists(path: Path) -> bool:
    """Whether there is a file or directory. Raises OSError if that cannot be told."""
    return bool(_mode(path))


def is_file(path: Path) -> bool:
    """Raises OSError if that cannot be told."""
    return stat.S_ISREG(_mode(path))


def is_symlink(path: Path) -> bool:
    """Raises OSError if that cannot be told."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False))


def is_directory(path: Path) -> bool:
    """Raises OSError if that cannot be told."""
    return stat.S_ISDIR(_mode(path))


def _mode(path: Path, *, follow_symlinks: bool = True) -> int:
    """0 for a missing file. Since Python 3.14, `Path` also takes a denied or failing check for that."""
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except ValueError:
        return 0
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
        return 0
