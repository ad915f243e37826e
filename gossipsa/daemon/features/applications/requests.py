"""The admin requests for applications: watching the clients, and their attachments."""

from collections import deque
from collections.abc import Iterable

import msgspec
import trio

from gossipsa.client_events import Arrived, Changed, Client, Left, Present, SnapshotHeader, WatchLine
from gossipsa.core.model.attachments import OWN_PREFIX, AttachmentError
from gossipsa.core.model.effects import OwnedClientChanged
from gossipsa.core.model.record import ClientRecord
from gossipsa.daemon.clients.owned_clients import OwnedClients
from gossipsa.errors import GossipsaError
from gossipsa.identifiers import ClientId
from gossipsa.ikev2.identity_text import identity_text

WATCHERS_MAX = 16
"""Half of the admin socket's connections, so that commands always get one."""
BEHIND_MAX = 16_384
"""Changes that may wait for one watcher. Beyond that, it gets a new snapshot instead."""
_LINES_AT_ONCE = 64
"""Clients described between two checkpoints; about 3 ms of work."""
_SETTLING_S = 0.05
_ENCODER = msgspec.json.Encoder()


class _Backlog:
    """The changes that one watcher has not been sent yet."""

    def __init__(self) -> None:
        self.changes: deque[OwnedClientChanged] = deque()
        self.has_overflowed = False
        self.waiting = trio.lowlevel.ParkingLot()

    def add(self, change: OwnedClientChanged) -> None:
        if len(self.changes) >= BEHIND_MAX:
            self.has_overflowed = True
            self.changes.clear()
        if not self.has_overflowed:
            self.changes.append(change)
        self.waiting.unpark_all()


class Applications:
    """Serves the programs on this host that take part in failovers."""

    def __init__(self, owned: OwnedClients) -> None:
        self._owned = owned
        self._watchers = 0
        self._describing = trio.Lock()
        """Limits a turn of the loop to one part of a snapshot: after a restart, all watchers want one."""

    def attachments(self, client: ClientId) -> dict[str, bytes]:
        """Return the applications' attachments of an owned client. Raises AttachmentError."""
        record = self._owned.record(client)
        if record is None:
            raise AttachmentError(
                f"this gateway does not serve the client {client.hex()}. It may have disconnected or moved: "
                "see `gossipsa explain`"
            )
        return describe(record).attachments

    async def attach(self, client: ClientId, name: str, value: bytes | None) -> int:
        """Set or delete an attachment. Returns how many replicas have the change. Raises AttachmentError."""
        if name.startswith(OWN_PREFIX):
            raise AttachmentError(
                f"the attachment name {name[:64]!r} starts with {OWN_PREFIX!r}, which is reserved. Start it "
                "with the name of your application"
            )
        return await self._owned.attach_confirmed(client, name, value)

    async def watch(self, stream: trio.abc.Stream) -> None:
        """Send a snapshot and then all changes, until the watcher closes its connection.

        Raises:
            GossipsaError: there are too many watchers. Nothing has been sent.
        """
        if self._watchers >= WATCHERS_MAX:
            raise GossipsaError(f"{WATCHERS_MAX} programs are already watching, which is the limit; stop one")
        self._watchers += 1
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_until_broken, stream, nursery.cancel_scope)
                try:
                    async for _ in stream:
                        pass
                except trio.BrokenResourceError:
                    pass
                nursery.cancel_scope.cancel()
        finally:
            self._watchers -= 1

    async def _send_until_broken(self, stream: trio.abc.SendStream, scope: trio.CancelScope) -> None:
        # A snapshot taken before adoption ends would make applications forget clients that are still here.
        while not self._owned.has_settled:  # noqa: ASYNC110
            await trio.sleep(_SETTLING_S)
        try:
            await self._send_from_snapshot(stream, fell_behind=False)
            while True:
                await self._send_from_snapshot(stream, fell_behind=True)
        except trio.BrokenResourceError:
            scope.cancel()

    async def _send_from_snapshot(self, stream: trio.abc.SendStream, *, fell_behind: bool) -> None:
        """Send a snapshot, and the changes after it until the watcher has fallen too far behind."""
        backlog = _Backlog()
        with self._owned.listening(backlog.add):
            records = self._owned.records()
            await _send(stream, [SnapshotHeader(count=len(records), fell_behind=fell_behind)])
            for start in range(0, len(records), _LINES_AT_ONCE):
                async with self._describing:
                    part = [Present(client=describe(it)) for it in records[start : start + _LINES_AT_ONCE]]
                await _send(stream, part)
            del records
            while not backlog.has_overflowed:
                if not backlog.changes:
                    await backlog.waiting.park()
                changes = [
                    backlog.changes.popleft() for _ in range(min(_LINES_AT_ONCE, len(backlog.changes)))
                ]
                await _send(stream, filter(None, map(_line_of, changes)))


def describe(record: ClientRecord) -> Client:
    """Return what applications may know about a client. It includes no key material."""
    ike_sa = record.state.ike_sa
    selectors = (selector for child in record.state.children for selector in child.remote_selectors)
    return Client(
        id=record.client.hex(),
        identity=identity_text(ike_sa.remote_eap_identity or ike_sa.remote_identity),
        connection=ike_sa.connection,
        local_address=str(ike_sa.local.address),
        remote_address=str(ike_sa.remote.address),
        virtual_ips=tuple(map(str, ike_sa.virtual_addresses)),
        networks=tuple(sorted({str(network) for each in selectors for network in each.to_networks()})),
        attachments={each.name: each.value for each in record.attachments if not each.is_own},
    )


def _line_of(change: OwnedClientChanged) -> WatchLine | None:
    """Return the line for a change; None if applications would see no difference, as after a rekey."""
    before = describe(change.before) if change.before is not None else None
    if change.after is None:
        return Left(client=before, cause=change.cause.value) if before is not None else None
    after = describe(change.after)
    if before is None:
        return Arrived(client=after, cause=change.cause.value)
    return Changed(client=after) if after != before else None


async def _send(stream: trio.abc.SendStream, lines: Iterable[WatchLine]) -> None:
    await stream.send_all(_ENCODER.encode_lines(lines))
