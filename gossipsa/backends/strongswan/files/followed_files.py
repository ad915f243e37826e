"""Reads charon's files again when they have changed."""

import math
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import trio

from gossipsa.backends.strongswan.files.charon_configuration import (
    CharonConfiguration,
    read_charon_configuration,
)
from gossipsa.backends.strongswan.files.configuration_file import find_file, find_swanctl_file

_READ_AGAIN_S = 60.0
"""This finds a new file in an included directory that had none."""

type _Versions = dict[Path, tuple[int, int] | None]


class FollowedFiles:
    """Serves one task at a time."""

    def __init__(self) -> None:
        self._versions: _Versions = {}
        self._read_s = -math.inf

    async def changed(self) -> CharonConfiguration | None:
        """Return the configuration, or None if it is still that of the last call."""
        versions, now_s = _versions(self._versions), trio.current_time()
        if versions == self._versions and now_s - self._read_s < _READ_AGAIN_S:
            return None
        configuration = await trio.to_thread.run_sync(read_charon_configuration)
        # The earlier version counts, in case a file has changed while it was read.
        self._versions = {path: versions.get(path) for path in _paths(configuration)}
        self._read_s = now_s
        return configuration


def _paths(configuration: CharonConfiguration) -> set[Path]:
    swanctl = find_swanctl_file()
    files = {swanctl, swanctl.parent / "conf.d", *configuration.swanctl.origins.values()}
    files.update(each.file for each in configuration.connections.values())
    return {find_file().parent / "ipsec.conf", *files, *(file.parent for file in files)}


def _versions(paths: Iterable[Path]) -> _Versions:
    versions: _Versions = dict.fromkeys(paths, (0, 0))
    for path in versions:
        with suppress(OSError):
            status = os.stat(path)
            versions[path] = status.st_ctime_ns, status.st_size
    return versions
