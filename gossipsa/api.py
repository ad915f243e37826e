"""The Python client for applications: follows a gateway's clients, and attaches values to them.

    from gossipsa.api import AdminClient, Arrived

    for event in AdminClient().watch():
        if isinstance(event, Arrived):
            print(event.client.identity, event.client.attachments)

All calls block. Each uses its own connection, so threads may share an `AdminClient`, and a loop over `watch`
may call the other methods. docs/reference/applications.md is the manual.
"""

import os
import time
from collections.abc import Generator, Iterator
from contextlib import closing
from pathlib import Path

import msgspec

from gossipsa.client_events import Arrived, Changed, Client, Left, Present, SnapshotHeader, WatchLine
from gossipsa.core.model.attachments import AttachmentError, check_attachment
from gossipsa.daemon.admin.admin_client import (
    TIMEOUT_S,
    DaemonNotRunningError,
    DaemonPermissionError,
    DaemonRefusedError,
    DaemonUnreachableError,
    WrongSocketError,
    ask_daemon,
    follow_daemon,
)
from gossipsa.errors import GossipsaError

__all__ = [
    "AdminClient",
    "Arrived",
    "AttachmentError",
    "Changed",
    "Client",
    "DaemonNotRunningError",
    "DaemonPermissionError",
    "DaemonRefusedError",
    "DaemonUnreachableError",
    "Event",
    "GossipsaError",
    "Left",
    "Snapshot",
]

DEFAULT_SOCKET = "/run/gossipsa/admin.sock"
_RECONNECT_S = 0.25
_EVENTS = frozenset(kind.__struct_config__.tag for kind in (SnapshotHeader, Present, Arrived, Changed, Left))


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """All clients that the gateway serves. It replaces everything that earlier events said."""

    clients: tuple[Client, ...]
    fell_behind: bool = False
    """True if events were missed before this snapshot: the reader was too slow, or gossipsa restarted."""


Event = Snapshot | Arrived | Changed | Left
"""Any event of `AdminClient.watch`."""


class AdminClient:
    """Talks to the gossipsa daemon on this host.

    Every method raises `DaemonUnreachableError` if the daemon does not answer, and `DaemonRefusedError` if
    it refuses the request. A client is given as a `Client` or by its ID.

    Args:
        socket: the path of the admin socket, as in `[admin] socket`.
        timeout_s: how long to wait for an answer.
    """

    def __init__(
        self, socket: str | os.PathLike[str] = DEFAULT_SOCKET, *, timeout_s: float = TIMEOUT_S
    ) -> None:
        self._path = Path(socket)
        self._timeout_s = timeout_s

    def watch(self, *, reconnect: bool = False) -> Generator[Event]:
        """Yield a `Snapshot`, and then every change in order. Closing the generator ends the watch.

        Args:
            reconnect: if the daemon is not running or stops, wait for it and continue with a new snapshot,
                instead of raising `DaemonUnreachableError`.
        """
        has_gap = False
        while True:
            try:
                with closing(self._lines(may_idle=True)) as lines:
                    for event in _events(lines, has_gap=has_gap):
                        has_gap = True
                        yield event
            except DaemonUnreachableError as error:
                if not reconnect or isinstance(error, DaemonPermissionError | WrongSocketError):
                    raise
            time.sleep(_RECONNECT_S)

    def clients(self) -> tuple[Client, ...]:
        """Return the clients that the gateway serves now."""
        with closing(self._lines(may_idle=False)) as lines:
            snapshot = next(_events(lines, has_gap=False))
        assert isinstance(snapshot, Snapshot)
        return snapshot.clients

    def _lines(self, *, may_idle: bool) -> Generator[WatchLine]:
        answers = follow_daemon(self._path, {"op": "watch"}, within_s=self._timeout_s, may_idle=may_idle)
        with closing(answers):
            yield from (_line(each) for each in answers if each.get("event") in _EVENTS)

    def attachments(self, client: Client | str) -> dict[str, bytes]:
        """Return the current attachments of a client that the gateway serves."""
        answer = self._ask(op="attachments", client=_id_of(client))
        return msgspec.convert(answer["attachments"], dict[str, bytes])

    def attach(self, client: Client | str, name: str, value: bytes) -> int:
        """Set an attachment, and wait up to 2 s for the replicas. Return how many have acknowledged it.

        Raises:
            AttachmentError: the name is invalid, or the value has more than 1,024 bytes.
            DaemonRefusedError: the client's allowance is used up, or the gateway does not serve the client.
        """
        if not isinstance(value, bytes):
            raise TypeError(f"the value of an attachment must be bytes, not {type(value).__name__}")
        check_attachment(name, value)
        answer = self._ask(op="attach", client=_id_of(client), name=name, value=value)
        return msgspec.convert(answer["replicas"], int)

    def detach(self, client: Client | str, name: str) -> int:
        """Delete an attachment, if it exists. Waits, returns and raises like `attach`."""
        check_attachment(name, None)
        return msgspec.convert(self._ask(op="detach", client=_id_of(client), name=name)["replicas"], int)

    def _ask(self, **request: object) -> dict[str, object]:
        return ask_daemon(self._path, request, within_s=self._timeout_s)


def _id_of(client: Client | str) -> str:
    return client.id if isinstance(client, Client) else client


def _line(answer: dict[str, object]) -> WatchLine:
    line: WatchLine = msgspec.convert(answer, WatchLine)
    return line


def _events(lines: Iterator[WatchLine], *, has_gap: bool) -> Iterator[Event]:
    """Join the lines of each snapshot into one event, and pass the other lines on."""
    for line in lines:
        if isinstance(line, SnapshotHeader):
            listed = [next(lines) for _ in range(line.count)]
            clients = tuple(each.client for each in listed if isinstance(each, Present))
            yield Snapshot(clients=clients, fell_behind=line.fell_behind or has_gap)
        elif not isinstance(line, Present):
            yield line
