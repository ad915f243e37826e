"""An append-only log file that supports rotation by other programs."""

import os
from contextlib import suppress
from pathlib import Path

_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC


class AppendedFile:
    """Appends to the file at a path, and creates a new one if that file was renamed or deleted.

    Raises:
        OSError: the file cannot be opened.
    """

    def __init__(self, path: Path) -> None:
        self.path = path
        self._descriptor = os.open(path, _FLAGS, 0o666)

    def fileno(self) -> int:
        """The descriptor of the file now at the path, or of the previous file if opening fails."""
        with suppress(OSError):
            if not self._is_in_place():
                descriptor = os.open(self.path, _FLAGS, 0o666)
                os.close(self._descriptor)
                self._descriptor = descriptor
        return self._descriptor

    def write(self, text: str) -> int:
        return os.write(self.fileno(), text.encode())

    def flush(self) -> None:
        """Do nothing: writes are unbuffered."""

    def close(self) -> None:
        os.close(self._descriptor)

    def _is_in_place(self) -> bool:
        try:
            return os.path.samestat(self.path.stat(), os.fstat(self._descriptor))
        except FileNotFoundError:
            return False
