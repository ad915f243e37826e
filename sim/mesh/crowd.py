"""Members that compete for a few processors. Each packet and timer takes CPU time."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial

from gossipsa.core.swim.settings import MILLISECOND_NS
from gossipsa.daemon.transport.unread_datagrams import WORTH_READING_NS
from gossipsa.identifiers import GatewayName
from sim.mesh.network import Host, Network

SLICE_NS = 3 * MILLISECOND_NS
"""A member's scheduling time slice."""


@dataclass(slots=True)
class _Work:
    """The pending work of one member."""

    packets: list[tuple[int, Callable[[], None]]] = field(default_factory=list)
    timers: deque[Callable[[], None]] = field(default_factory=deque)
    is_queued: bool = False

    def next(self, now_ns: int) -> Callable[[], None] | None:
        """Return the next task. Like the daemon, read packets before timers, and the newest packet first.

        A packet may be the answer that a timer is waiting for.
        """
        if self.packets:
            arrived_ns, turn = self.packets.pop()
            if now_ns - arrived_ns <= WORTH_READING_NS:
                return turn
            self.packets.clear()
        return self.timers.popleft() if self.timers else None


class Crowd(Network):
    """A network whose members all run on the same processors."""

    def __init__(self, count: int, *, seed: int, processors: int, turn_ns: int) -> None:
        """Create the network.

        Args:
            turn_ns: the CPU time for one packet or timer, including what it causes to be sent.
        """
        super().__init__(count, seed=seed)
        self._idle = processors
        self._turn_ns = turn_ns
        self._work: dict[GatewayName, _Work] = {name: _Work() for name in self.names}
        self._queue_of_members: deque[GatewayName] = deque()

    def _take_turn(self, host: Host, turn: Callable[[], None], *, is_packet: bool) -> None:
        work = self._work[host.name]
        if is_packet:
            work.packets.append((self.now_ns, turn))
        else:
            work.timers.append(turn)
        if not work.is_queued:
            work.is_queued = True
            self._queue_of_members.append(host.name)
        self._dispatch()

    def _dispatch(self) -> None:
        while self._idle and self._queue_of_members:
            self._idle -= 1
            self._run_member(self._queue_of_members.popleft(), self.now_ns + SLICE_NS)

    def _run_member(self, name: GatewayName, end_ns: int) -> None:
        """Run a member's tasks until its time slice ends or none is left."""
        work = self._work[name]
        turn = work.next(self.now_ns) if self.now_ns < end_ns else None
        if turn is not None:
            turn()
            self.at(self.now_ns + self._turn_ns, partial(self._run_member, name, end_ns))
            return
        work.is_queued = bool(work.packets or work.timers)
        if work.is_queued:
            self._queue_of_members.append(name)
        self._idle += 1
        self._dispatch()
