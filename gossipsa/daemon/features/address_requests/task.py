"""Sends a standby's request for a service address, and moves the address on its holder."""

from contextlib import suppress
from ipaddress import ip_address

import trio

from gossipsa.core.model.effects import HeardFromGateway, Report
from gossipsa.core.model.inputs import AddressAction, AddressRequested, SayToGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.admin.request import Request, RequestError
from gossipsa.daemon.features.task import Daemon, Task, Topic
from gossipsa.identifiers import GatewayName

_TOPIC = "pass-address"
_WAITING_MAX = 8


class AddressRequestsTask(Task):
    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon = daemon
        self._heard, self._waiting = trio.open_memory_channel[tuple[GatewayName, str]](_WAITING_MAX)
        self.topics[Topic(_TOPIC)] = self._hear
        self.requests["request-address"] = self._request

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._serve)

    async def _request(self, request: Request) -> dict[str, bool]:
        status = self._daemon.status()
        for each in status.addresses:
            if each.address == request.address and status.name in each.takers:
                message = AskGateway(number=0, topic=_TOPIC, subject=each.address)
                await self._daemon.tell(SayToGateway(to=GatewayName(each.holder), message=message))
                return {"ok": True}
        raise RequestError("this gateway is not a standby for that address. See `gossipsa addresses`")

    def _hear(self, heard: HeardFromGateway) -> None:
        assert isinstance(heard.message, AskGateway)
        with suppress(trio.WouldBlock):
            self._heard.send_nowait((heard.sender, heard.message.subject))

    async def _serve(self) -> None:
        async for sender, address in self._waiting:
            for each in self._daemon.status().addresses:
                if (
                    (each.address, each.state) == (address, "held")
                    and sender in each.takers
                    and not each.pinned
                ):
                    self._daemon.report(Report(event="move-requested", detail=address))
                    await self._daemon.tell(
                        AddressRequested(address=ip_address(address), action=AddressAction.MOVE, to=sender)
                    )
