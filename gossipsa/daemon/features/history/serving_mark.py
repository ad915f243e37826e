"""A file that exists while this gateway has clients. It is the only trace if all gateways fail at once."""

from contextlib import suppress
from pathlib import Path

import trio

from gossipsa.key_files import replace_file

_INSTANCE_DIGITS = 32


class ServingMark:
    """The file contains the instance ID. A clean stop removes it.

    Attributes:
        left: the earlier instance that ended while it had clients, and since when it had them, in Unix
            seconds; None if there is none.
    """

    def __init__(self, file: Path, instance: str) -> None:
        self._file, self._instance = file, instance
        self.left: tuple[str, float] | None = None
        with suppress(OSError):
            self.left = (file.read_bytes()[:_INSTANCE_DIGITS].decode(errors="replace"), file.stat().st_mtime)
        self._is_set: bool | None = None

    async def set(self, *, has_clients: bool) -> None:
        """Raises OSError."""
        if has_clients == self._is_set:
            return
        if has_clients:
            await trio.to_thread.run_sync(replace_file, self._file, self._instance.encode())
        else:
            await trio.Path(self._file).unlink(missing_ok=True)
        self._is_set = has_clients
