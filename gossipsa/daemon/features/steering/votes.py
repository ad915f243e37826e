"""The gateways tell each other their public address, before any of them changes its rules.

A client without NAT follows the source of the replies, so even a moment with a wrong address would strand it.
A gateway that is overruled keeps the rules that the kernel has, fails its check, and so drains.
"""

from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Address

import trio

from gossipsa.backends.steering.rules import Steering
from gossipsa.backends.steering.table import has_steering, remove_steering
from gossipsa.core.model.effects import HeardFromGateway
from gossipsa.core.model.inputs import SayToGateway, TrackResults
from gossipsa.core.model.questions import AskGateway
from gossipsa.daemon.features.steering.agreement import Vote, why_overruled
from gossipsa.daemon.features.steering.forwarding_check import track_result
from gossipsa.daemon.features.task import Daemon, Task, Topic
from gossipsa.identifiers import GatewayName, IpAddress

ROUND_S = 0.5
TOPIC = Topic("public-address")
_NONE = "-"
_LISTENING_ROUNDS = 6
"""How long a new instance waits for the mesh, and then for gateways that do not vote."""


class Votes:
    """The votes of the live gateways that share a service address with this one."""

    def __init__(self, daemon: Daemon) -> None:
        self._daemon, self._inspection = daemon, daemon.inspection
        self._heard: dict[GatewayName, tuple[object, Vote]] = {}
        """Each vote, after the instance that has sent it."""
        self._has_joined, self._rounds = False, 0
        self.is_complete = False
        """True once the other gateways have had the time to vote."""

    def hear(self, heard: HeardFromGateway) -> None:
        assert isinstance(heard.message, AskGateway)
        with suppress(ValueError):
            public, *words = heard.message.subject.split()
            addresses = tuple(map(IPv4Address, words))
            if any(map(self._can_hold, addresses)):
                steering = None if public == _NONE else Steering(IPv4Address(public), addresses)
                vote = Vote(steering, has_logins=bool(heard.message.since))
                self._heard[heard.sender] = self._inspection.instance(heard.sender), vote

    def steered(self) -> set[IpAddress]:
        """Return the service addresses to which other gateways steer, and which this one can hold."""
        steerings = (each.steering for each in self._current().values() if each.steering)
        return {address for each in steerings for address in each.addresses if self._can_hold(address)}

    async def cast(self, own: Vote) -> str:
        """Send this gateway's vote, and return why it is overruled; empty if it is not, or not yet."""
        public, addresses = own.steering or (_NONE, self.steered())
        subject = " ".join(map(str, (public, *addresses)))
        message = AskGateway(number=0, topic=TOPIC.name or "", subject=subject, since=int(own.has_logins))
        peers = self._inspection.live_peers()
        for name in peers if addresses else ():
            await self._daemon.tell(SayToGateway(to=name, message=message))
        self._note_progress(filter(self._inspection.serves_clients, peers))
        return why_overruled(own, self._current()) if self.is_complete else ""

    def _note_progress(self, peers: Iterable[GatewayName]) -> None:
        self._rounds = self._rounds + 1 if self._has_joined == self._inspection.has_joined else 0
        self._has_joined = self._inspection.has_joined
        have_all_voted = self._has_joined and self._current().keys() >= set(peers)
        self.is_complete |= have_all_voted or self._rounds > _LISTENING_ROUNDS

    def _current(self) -> dict[GatewayName, Vote]:
        instance = self._inspection.instance
        return {name: vote for name, (by, vote) in self._heard.items() if by and by == instance(name)}

    def _can_hold(self, address: IpAddress) -> bool:
        return self._daemon.configuration().gateway.addresses.can_hold(address)


class NoSteeringTask(Task):
    """Runs without the setting. It sleeps unless rules remain, or another gateway has a public address."""

    def __init__(self, daemon: Daemon) -> None:
        super().__init__()
        self._daemon, self._votes, self._heard = daemon, Votes(daemon), trio.Event()
        self.topics[TOPIC] = self._hear

    async def start(self, nursery: trio.Nursery) -> None:
        nursery.start_soon(self._run)

    def _hear(self, heard: HeardFromGateway) -> None:
        self._votes.hear(heard)
        self._heard.set()

    async def _run(self) -> None:
        has_rules, told = await trio.to_thread.run_sync(has_steering), ""
        while True:
            if not (has_rules or told or self._votes.steered()):
                self._heard = trio.Event()
                await self._heard.wait()
            problem = await self._votes.cast(Vote(None))
            if problem != told:
                told, results = problem, (track_result("steering", problem, up_delay_s=0),)
                await self._daemon.track("steering", TrackResults(results=results if problem else ()))
            if has_rules and self._votes.is_complete and not problem:
                has_rules = False
                await trio.to_thread.run_sync(remove_steering)
            await trio.sleep(ROUND_S)
