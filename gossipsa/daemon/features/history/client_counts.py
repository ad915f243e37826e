"""How many clients each gateway has, so that the history can tell how many its failure has cost."""

from collections.abc import Mapping

import trio

from gossipsa.core.model.inputs import SayToGateway
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.features.history.entries import COUNT_MAX
from gossipsa.daemon.features.task import Daemon
from gossipsa.identifiers import GatewayName

_INTERVAL_S = 0.25
_TOLD_AT_ONCE = 8


class ClientCounts:
    """Reports this gateway's count to the others when it changes, and keeps their last reports."""

    def __init__(self, daemon: Daemon, *, topic: str) -> None:
        self._daemon, self._inspection, self._topic = daemon, daemon.inspection, topic
        self._heard: dict[str, tuple[str, int]] = {}
        self._told: dict[GatewayName, int | None] = {}
        """By peer, the count that it was sent, the longest ago first."""

    def hear(self, sender: GatewayName, report: AskGateway) -> None:
        self._heard[sender] = (report.subject, min(report.since, COUNT_MAX))

    def reported(self, name: str, instance: str) -> int | None:
        """Return the last count of an instance of another gateway; None if it has sent none."""
        sender, count = self._heard.get(name, ("", None))
        return count if sender == instance else None

    def own(self) -> int:
        """Count this gateway's clients, whether or not they are protected."""
        return self._inspection.roles()["owner"]

    def set_peers(self, peers: Mapping[GatewayName, bool]) -> None:
        """Take the gateways to report to, and for each whether it has received what was sent before."""
        told = {name: count for name, count in self._told.items() if peers.get(name)}
        self._told = {name: None for name in peers if name not in told} | told

    async def run(self) -> None:
        while True:
            await trio.sleep(_INTERVAL_S)
            await self.report()

    async def report(self) -> None:
        count = self.own()
        message = AskGateway(number=0, topic=self._topic, subject=self._inspection.boot, since=count)
        for name in [name for name, told in self._told.items() if told != count][:_TOLD_AT_ONCE]:
            self._told.pop(name, None)
            self._told[name] = count
            await self._daemon.tell(SayToGateway(to=name, message=message))
