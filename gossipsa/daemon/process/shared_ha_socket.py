"""Keeps the HA socket open across restarts where there is no systemd to hold it, as in a pod.

Two processes hold the same socket: the daemon and `gossipsa ha-guard keep`. Each offers it on a Unix socket
in a common directory, and at its start takes it from the other. While either one restarts, the port stays
bound and charon's messages queue.
"""

import errno
import os
import socket
import stat
import struct
import threading
import time
from contextlib import suppress
from pathlib import Path

from gossipsa.errors import ConfigurationError, GossipsaError
from gossipsa.identifiers import Endpoint

DAEMON, KEEPER = "daemon.sock", "keeper.sock"
"""The names of the two Unix sockets."""
_CREDENTIALS = struct.Struct("=iII")
"""struct ucred: pid, uid, gid."""
_ATTEMPTS = 10
_PAUSE_S = 0.1
_ANSWER_S = 0.5


def share_ha_socket(directory: Path, name: str, *, local: Endpoint, remote: Endpoint) -> socket.socket:
    """Return the HA socket, and offer it as `directory / name` until this process exits.

    Raises:
        ConfigurationError: the directory cannot be used.
        GossipsaError: the port cannot be bound, and no process in the directory offers it.
    """
    try:
        _prepare(directory)
        ha_socket = _obtain(directory, local, remote)
        listener = socket.socket(socket.AF_UNIX)
        (directory / name).unlink(missing_ok=True)
        listener.bind(str(directory / name))
    except OSError as error:
        raise ConfigurationError(
            f"cannot share the HA socket in {directory}: {error.strerror or error}. Name a writable "
            "directory with a short path"
        ) from None
    listener.listen()
    threading.Thread(target=_offer, args=(listener, ha_socket.dup()), name="ha-socket", daemon=True).start()
    return ha_socket


def _prepare(directory: Path) -> None:
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    status = directory.stat()
    if status.st_uid != os.geteuid() or status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        raise ConfigurationError(
            f"cannot share the HA socket in {directory}: other users can write to it. Name a subdirectory, "
            "which gossipsa then creates"
        )


def _obtain(directory: Path, local: Endpoint, remote: Endpoint) -> socket.socket:
    """Take the socket from a running process, or else bind it."""
    for _ in range(_ATTEMPTS):
        for name in (KEEPER, DAEMON):
            if (taken := _take(directory / name, local)) is not None:
                return taken
        try:
            return _bind(local, remote)
        except OSError as error:
            reason = error.strerror
            if error.errno != errno.EADDRINUSE:
                break
        # The other process may have just bound the port, and be about to offer it.
        time.sleep(_PAUSE_S)
    raise GossipsaError(
        f"cannot bind the HA socket {local}: {reason}, and no process offers it in {directory}. Find its "
        f"holder with `ss -uanp sport = :{local.port}`, and stop it or give it the same directory"
    )


def _bind(local: Endpoint, remote: Endpoint) -> socket.socket:
    bound = socket.socket(
        socket.AF_INET if local.address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM
    )
    try:
        bound.bind((str(local.address), local.port))
        bound.connect((str(remote.address), remote.port))
    except OSError:
        bound.close()
        raise
    return bound


def _take(path: Path, local: Endpoint) -> socket.socket | None:
    """Return the socket that is offered at `path`; None if none is, or if it has another address."""
    descriptors: list[int] = []
    with suppress(OSError), socket.socket(socket.AF_UNIX) as stream:
        stream.settimeout(_ANSWER_S)
        stream.connect(str(path))
        _, descriptors, _, _ = socket.recv_fds(stream, 1, 1)
    if not descriptors:
        return None
    taken = socket.socket(fileno=descriptors[0])
    # A program that the daemon runs must not inherit access to the keys.
    taken.set_inheritable(False)
    if taken.getsockname()[:2] != (str(local.address), local.port):
        taken.close()
        return None
    return taken


def _offer(listener: socket.socket, ha_socket: socket.socket) -> None:
    """Send the socket to each process of our own user that connects."""
    while True:
        try:
            with listener.accept()[0] as stream:
                credentials = stream.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
                if _CREDENTIALS.unpack(credentials)[1] == os.geteuid():
                    socket.send_fds(stream, [b"\0"], [ha_socket.fileno()])
        except OSError:
            # The peer has gone, or this process has run out of descriptors.
            time.sleep(_PAUSE_S)
