"""Serves the admin request `watch-addresses`, and watches the programs. The daemon waits for neither."""

from collections import deque
from contextlib import suppress

import msgspec
import trio
from msgspec.structs import replace

from gossipsa.daemon.features.notify.checks import broken_programs
from gossipsa.daemon.features.notify.programs import AddressStates
from gossipsa.daemon.features.task import Daemon, Task
from gossipsa.daemon.finding_codes import Code
from gossipsa.findings import Finding
from gossipsa.status import GatewayStatus

_CHANGES = ("address-held", "address-left", "track-failed", "track-recovered", "draining", "undrained")
_INTERVAL_S, _CHECK_S = 1.0, 5.0
_BEHIND_MAX = 64


class NotifyTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._backlogs: dict[trio.abc.Stream, deque[AddressStates]] = {}
        self._waiting = trio.lowlevel.ParkingLot()
        self.events = dict.fromkeys(_CHANGES, lambda _: self._publish())
        self.streams["watch-addresses"] = self._watch
        self._broken: tuple[Finding, ...] = ()

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._check)

    async def _check(self) -> None:
        while True:
            configuration = self._daemon.configuration()
            found = broken_programs(configuration)
            self._broken = (
                await trio.to_thread.run_sync(tuple, found, abandon_on_cancel=True)
                if configuration.notify
                else ()
            )
            await trio.sleep(_CHECK_S)

    def add_status(self, status: GatewayStatus) -> GatewayStatus:
        """The last examination has the same findings, but can be minutes old."""
        others = (each for each in status.findings if each.code != Code.NOTIFY_PROGRAM)
        return replace(status, findings=(*others, *self._broken))

    def reloaded(self) -> None:
        self._publish()

    def _publish(self) -> None:
        # Until then, an address that the previous instance left on this host would seem to be elsewhere.
        if self._daemon.inspection.has_host_addresses:
            for backlog in self._backlogs.values():
                backlog.append(self._states())
            self._waiting.unpark_all()

    def _states(self) -> AddressStates:
        inspection, settings = self._daemon.inspection, self._daemon.configuration().gateway.addresses
        holders = {settings.members(each)[0]: name for each, name in inspection.address_holders().items()}
        held = {address for address, holder in holders.items() if holder == inspection.name}
        others = set(filter(settings.can_hold, (*holders, *settings.own))) - held
        return AddressStates(sorted(map(str, held)), sorted(map(str, others)), inspection.is_faulty)

    async def _watch(self, stream: trio.abc.Stream) -> None:
        self._backlogs[stream] = deque(maxlen=_BEHIND_MAX)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send, stream)
                with suppress(trio.BrokenResourceError):
                    async for _ in stream:
                        pass
                nursery.cancel_scope.cancel()
        finally:
            del self._backlogs[stream]

    async def _send(self, stream: trio.abc.Stream) -> None:
        backlog, sent = self._backlogs[stream], None
        with suppress(trio.BrokenResourceError):
            while True:
                if not backlog and sent != self._states():
                    self._publish()
                while backlog:
                    sent = backlog.popleft()
                    await stream.send_all(msgspec.json.encode(sent) + b"\n")
                with trio.move_on_after(_INTERVAL_S):
                    await self._waiting.park()
