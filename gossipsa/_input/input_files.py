"""Reads whole files with a size limit, so that a wrong path or a damaged file cannot exhaust the memory."""

from __future__ import annotations

import errno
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
    """Whether there is a file or directory. Raises OSError if that cannot be told.

    Since Python 3.14, `Path.exists` takes a missing permission or a failing disk for a missing file.
    """
    try:
        path.stat()
    except ValueError:
        return False
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
        return False
    return True
