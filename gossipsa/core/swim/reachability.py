"""Detection of partially reachable ("half-dead") members.

A member may be reachable over TCP but not UDP, over UDP but not TCP, or in only one direction. Every ping is
a trial of its transport, and is either answered or lapses (times out). A path (`MeshPath`) closes after many
consecutive timeouts and reopens after a few answers, so ordinary packet loss does not close it. The blocked
direction of UDP is inferred from the datagrams that we receive, and from the member's report over TCP of when
it last received ours.

Every probe tests UDP. TCP is tested when a probe's first pings go unanswered, and periodically to the members
that share client state with us. A path that seems blocked is tested in every protocol period (`PathChecks`).

A partially reachable member stays alive. Only `failure_detection` declares members dead.
"""

from collections.abc import Collection, Mapping
from enum import Enum

import msgspec

from gossipsa.core.swim.messages import SILENT_MS_MAX, StreamAck, StreamPing
from gossipsa.core.swim.outputs import MemberHalfDead, MemberWhole, MeshPath
from gossipsa.core.swim.settings import MILLISECOND_NS, NEVER_NS, SECOND_NS
from gossipsa.identifiers import GatewayName
lazy from gossipsa.core.swim.node import Node


class Transport(Enum):
    """The transport whose round trip a ping tests: UDP or TCP."""

    DATAGRAM = "datagram"
    STREAM = "stream"


class TransportStanding(Enum):
    """The state of one transport to one member."""

    OPEN = "open"
    DOUBTED = "doubted"
    """The latest pings timed out, but too few to close the path."""
    CLOSED = "closed"
    RETURNING = "returning"
    """The latest pings were answered, but too few to reopen the path."""


TRANSITIONS: Mapping[tuple[TransportStanding, bool], tuple[TransportStanding, TransportStanding]] = {
    (TransportStanding.OPEN, True): (TransportStanding.OPEN, TransportStanding.OPEN),
    (TransportStanding.OPEN, False): (TransportStanding.DOUBTED, TransportStanding.CLOSED),
    (TransportStanding.DOUBTED, True): (TransportStanding.OPEN, TransportStanding.OPEN),
    (TransportStanding.DOUBTED, False): (TransportStanding.DOUBTED, TransportStanding.CLOSED),
    (TransportStanding.CLOSED, True): (TransportStanding.RETURNING, TransportStanding.OPEN),
    (TransportStanding.CLOSED, False): (TransportStanding.CLOSED, TransportStanding.CLOSED),
    (TransportStanding.RETURNING, True): (TransportStanding.RETURNING, TransportStanding.OPEN),
    (TransportStanding.RETURNING, False): (TransportStanding.CLOSED, TransportStanding.CLOSED),
}
"""Maps (state, ping answered) to (next state, next state once the run of equal results is long enough)."""

LAPSES_TO_CLOSE: Mapping[Transport, int] = {Transport.DATAGRAM: 16, Transport.STREAM: 4}
"""At 25% loss in each direction, 16 consecutive pings are lost once in 500,000. TCP retransmits by itself."""
ANSWERS_TO_OPEN = 3
LAPSES_TO_CHECK: Mapping[Transport, int] = {Transport.DATAGRAM: 4, Transport.STREAM: 1}
"""Consecutive timeouts after which a path is tested in every protocol period."""
RECENT_NS = 5 * SECOND_NS
"""How long evidence that one direction works stays valid. Both sides test a doubted path far more often."""


class _Trials(msgspec.Struct):
    standing: TransportStanding = TransportStanding.OPEN
    run: int = 0
    """The number of consecutive pings with the same result."""
    answered: bool = True
    """The result of the last ping."""
    doubted_ns: int = 0
    """The time of the first timeout since the path was last open."""

    def end(self, *, answered: bool, lapses_max: int, now_ns: int) -> None:
        if self.standing is TransportStanding.OPEN and not answered:
            self.doubted_ns = now_ns
        self.run = self.run + 1 if answered is self.answered else 1
        self.answered = answered
        enough = self.run >= (ANSWERS_TO_OPEN if answered else lapses_max)
        self.standing = TRANSITIONS[(self.standing, answered)][enough]


class _Paths(msgspec.Struct):
    trials: dict[Transport, _Trials] = msgspec.field(
        default_factory=lambda: {transport: _Trials() for transport in Transport}
    )
    heard_ns: int = NEVER_NS
    """When we last received a datagram from the member."""
    heard_us_ns: int = NEVER_NS
    """When the member last received a datagram from us, according to its report."""
    told: frozenset[MeshPath] = frozenset()


class Reachability:
    """The state of the paths to each member that has been tested."""

    def __init__(self) -> None:
        self._paths: dict[GatewayName, _Paths] = {}
        self._troubled: dict[GatewayName, None] = {}
        """The members with a path that is not open."""
        self._touched: dict[GatewayName, None] = {}

    @property
    def is_troubled(self) -> bool:
        """True while any path is not open."""
        return bool(self._troubled)

    def closed(self, name: GatewayName) -> frozenset[MeshPath]:
        """Return the paths that were last reported as closed."""
        paths = self._paths.get(name)
        return frozenset() if paths is None else paths.told

    def is_open(self, name: GatewayName, transport: Transport) -> bool:
        """Return False from when a transport closes until it has fully reopened."""
        if name not in self._troubled:
            return True
        return self._paths[name].trials[transport].standing in (
            TransportStanding.OPEN,
            TransportStanding.DOUBTED,
        )

    def silent_ns(self, name: GatewayName, *, now_ns: int) -> int:
        """Return the time since the member's last datagram; very large if there was none."""
        paths = self._paths.get(name)
        return now_ns - (NEVER_NS if paths is None else paths.heard_ns)

    def heard(self, name: GatewayName, *, now_ns: int) -> None:
        """Record that a datagram arrived from the member."""
        self._of(name).heard_ns = now_ns

    def heard_us(self, name: GatewayName, *, at_ns: int) -> None:
        """Record when the member last received a datagram from us, as it reported over TCP."""
        self._of(name).heard_us_ns = at_ns

    def tried(self, name: GatewayName, transport: Transport, *, answered: bool, now_ns: int) -> None:
        """Record the result of a ping."""
        if answered and name not in self._troubled:
            # Fast path: all paths to this member are open and stay open.
            return
        paths = self._of(name)
        paths.trials[transport].end(answered=answered, lapses_max=LAPSES_TO_CLOSE[transport], now_ns=now_ns)
        if all(trials.standing is TransportStanding.OPEN for trials in paths.trials.values()):
            self._troubled.pop(name, None)
            if not paths.told:
                return
        else:
            self._troubled[name] = None
        self._touched[name] = None

    def forget(self, name: GatewayName) -> None:
        """Discard the state of a member that failed or left."""
        for table in (self._paths, self._troubled, self._touched):
            table.pop(name, None)

    def forgive(self) -> None:
        """Discount recent timeouts after a local stall, because the answers may be waiting unread."""
        for name in tuple(self._troubled):
            for trials in self._paths[name].trials.values():
                if not trials.answered:
                    trials.run = 0
                if trials.standing is TransportStanding.DOUBTED:
                    trials.standing, trials.answered = TransportStanding.OPEN, True

    def take_checks(self, transport: Transport, count: int) -> list[GatewayName]:
        """Return up to `count` members whose path needs a test, in round-robin order."""
        taken: list[GatewayName] = []
        for name in tuple(self._troubled):
            if len(taken) == count:
                break
            trials = self._paths[name].trials[transport]
            lapsed = trials.standing is TransportStanding.DOUBTED and trials.run >= LAPSES_TO_CHECK[transport]
            if lapsed or trials.standing in (TransportStanding.CLOSED, TransportStanding.RETURNING):
                self._troubled[name] = self._troubled.pop(name)
                taken.append(name)
        return taken

    def take_changes(self, *, now_ns: int) -> list[tuple[GatewayName, frozenset[MeshPath]]]:
        """Return each member whose set of closed paths has changed since the last report, with the
        new set."""
        touched, self._touched = self._touched, {}
        changes = []
        for name in touched:
            paths = self._paths[name]
            closed = self._closed(paths, now_ns)
            if closed != paths.told:
                paths.told = closed
                changes.append((name, closed))
        return changes

    def _of(self, name: GatewayName) -> _Paths:
        paths = self._paths.get(name)
        if paths is None:
            paths = self._paths[name] = _Paths()
        return paths

    def _closed(self, paths: _Paths, now_ns: int) -> frozenset[MeshPath]:
        closed = set(paths.told)
        if paths.trials[Transport.STREAM].standing is TransportStanding.CLOSED:
            closed.add(MeshPath.STREAM)
        elif paths.trials[Transport.STREAM].standing is not TransportStanding.RETURNING:
            closed.discard(MeshPath.STREAM)
        datagrams = paths.trials[Transport.DATAGRAM]
        if datagrams.standing is not TransportStanding.RETURNING:
            closed -= {MeshPath.DATAGRAMS_OUT, MeshPath.DATAGRAMS_IN}
        if datagrams.standing is TransportStanding.CLOSED:
            # At least one direction is blocked. Report both unless there is recent evidence for just one.
            since_ns = max(now_ns - RECENT_NS, datagrams.doubted_ns)
            out_open, in_open = paths.heard_us_ns >= since_ns, paths.heard_ns >= since_ns
            if in_open or not out_open:
                closed.add(MeshPath.DATAGRAMS_OUT)
            if out_open or not in_open:
                closed.add(MeshPath.DATAGRAMS_IN)
        return frozenset(closed)


PATHS_CHECKED_PER_ROUND = 4
"""Extra pings per protocol period and transport, to members whose path seems blocked."""
STREAMS_SHARED_MAX = 16
"""Maximum number of members whose TCP path is tested periodically because it carries client state."""


class PathChecks:
    """Tests paths, records the results, and reports members that become partially or fully reachable."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._members = node.members
        self._prober = node.prober
        self._reachability = node.reachability
        self._streams_shared: tuple[GatewayName, ...] = ()
        self._streams_due_ns = 0

    def begin(self, *, now_ns: int) -> None:
        """Schedule the first periodic TCP check."""
        self._streams_due_ns = now_ns + self._node.settings.stream_check_interval_ns

    def share_streams(self, names: Collection[GatewayName]) -> None:
        """Set the members that share client state with us. Only the first STREAMS_SHARED_MAX are tested."""
        self._streams_shared = tuple(names)[:STREAMS_SHARED_MAX]

    def stream_attempt(self, name: GatewayName) -> int:
        """Return the attempt of a probe that also uses TCP: the first one if UDP is blocked."""
        if self._reachability.is_open(name, Transport.DATAGRAM):
            return self._node.settings.stream_attempt
        return min(1, self._node.settings.stream_attempt)

    def check(self, *, now_ns: int) -> None:
        """Test the paths that seem blocked and, periodically, the TCP paths that carry client state."""
        silent = self._reachability.take_checks(Transport.DATAGRAM, PATHS_CHECKED_PER_ROUND)
        for name in silent:
            if self._members.live(name) and name not in self._prober:
                self._node.outbox.post(*self._prober.ping(name, now_ns=now_ns))
        # Also ping these members over TCP: the StreamAck shows which direction of UDP is blocked.
        tried = [*silent, *self._reachability.take_checks(Transport.STREAM, PATHS_CHECKED_PER_ROUND)]
        if now_ns >= self._streams_due_ns:
            self._streams_due_ns = now_ns + self._node.settings.stream_check_interval_ns
            tried += [
                *self._node.watch.close,
                *self._streams_shared,
                *self._node.rings.compared(self._members.live),
            ]
        for name in dict.fromkeys(tried):
            if self._members.live(name) and not self._prober.tries_stream(name):
                self._node.outbox.post(*self._prober.stream_ping(name, now_ns=now_ns))

    def handle_stream_ping(self, sender: GatewayName, ping: StreamPing, *, now_ns: int) -> None:
        """Answer over TCP with the time since the sender's last datagram."""
        silent_ms = self._reachability.silent_ns(sender, now_ns=now_ns) // MILLISECOND_NS
        self._node.outbox.post(
            sender, StreamAck(sequence=ping.sequence, silent_ms=min(silent_ms, SILENT_MS_MAX))
        )

    def hear_datagram(self, sender: GatewayName, *, now_ns: int) -> None:
        """Record that a Ping or Ack arrived over UDP."""
        if self._members.live(sender):
            self._reachability.heard(sender, now_ns=now_ns)

    def datagram_answered(self, sender: GatewayName, *, now_ns: int) -> None:
        """Record that a UDP ping was answered."""
        self._reachability.tried(sender, Transport.DATAGRAM, answered=True, now_ns=now_ns)

    def stream_answered(self, sender: GatewayName, ack: StreamAck, *, now_ns: int) -> None:
        """Record that a TCP ping was answered, and when the member last received a datagram from us."""
        self._reachability.tried(sender, Transport.STREAM, answered=True, now_ns=now_ns)
        if ack.silent_ms < SILENT_MS_MAX:
            self._reachability.heard_us(sender, at_ns=now_ns - ack.silent_ms * MILLISECOND_NS)

    def judge(self, *, now_ns: int) -> None:
        """Record the pings that timed out, and report changes in reachability."""
        for name, transport in self._prober.take_lapsed():
            if self._members.live(name):
                self._reachability.tried(name, transport, answered=False, now_ns=now_ns)
        for name, closed in self._reachability.take_changes(now_ns=now_ns):
            member = self._members.get(name)
            if member is None:
                continue
            if closed:
                ordered = tuple(path for path in MeshPath if path in closed)
                self._node.events.append(MemberHalfDead(name=name, boot=member.boot, closed=ordered))
            else:
                self._node.events.append(MemberWhole(name=name, boot=member.boot))
