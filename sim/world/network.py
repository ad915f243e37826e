"""The network between gateways and clients: unreliable datagrams and reliable streams.

Datagrams can be lost, delayed, duplicated or corrupted. Payloads are never inspected. A cut blocks some kinds
of traffic between some nodes, in one direction.
"""

from collections import OrderedDict
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from random import Random

from sim.engine.random_streams import RandomStreams
from sim.engine.trace import Trace
from sim.engine.virtual_clock import MILLISECOND_NS, VirtualClock

_RETRANSMISSION_NS = 200 * MILLISECOND_NS
_RETRANSMISSIONS_MAX = 12
_CORRUPTED_KEPT_MAX = 1024


class Traffic(Enum):
    """The kinds of traffic that a cut can block."""

    def __init__(self, word: str) -> None:
        self.word = word

    MESH = "mesh"
    """UDP between the gossipsa daemons."""
    STREAM = "stream"
    """TCP between the gossipsa daemons."""
    IKE = "ike"
    ESP = "esp"


ALL_TRAFFIC = frozenset(Traffic)
CLIENT_TRAFFIC = frozenset({Traffic.IKE, Traffic.ESP})
MESH_TRAFFIC = frozenset({Traffic.MESH, Traffic.STREAM})
DATAGRAM_TRAFFIC = frozenset({Traffic.MESH})
STREAM_TRAFFIC = frozenset({Traffic.STREAM})


@dataclass(frozen=True, slots=True, kw_only=True)
class Cut:
    """Traffic that does not pass, one way."""

    sources: frozenset[str]
    destinations: frozenset[str]
    traffic: frozenset[Traffic] = ALL_TRAFFIC

    def holds(self, source: str, destination: str, traffic: Traffic) -> bool:
        return source in self.sources and destination in self.destinations and traffic in self.traffic


_PATIENCE_NS = 500 * MILLISECOND_NS
"""A packet that is delayed by more than this counts as lost."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Weather:
    """The impairments of all links. Probabilities apply to each packet, one way."""

    loss: float = 0.0
    duplication: float = 0.0
    lateness: float = 0.0
    """The probability that a packet is delayed by up to `late_ns` more, and so reordered."""
    late_ns: int = 80 * MILLISECOND_NS
    corruption: float = 0.0
    """The probability that one bit of a datagram is flipped. The receiver must reject it."""

    @property
    def unheard(self) -> float:
        """The share of packets that are lost, corrupted or too late."""
        return self.unheard_within(_PATIENCE_NS)

    def unheard_within(self, patience_ns: int) -> float:
        """Like `unheard`, for a receiver that waits only `patience_ns`."""
        too_late = self.lateness * max(0.0, 1 - patience_ns / self.late_ns) if self.late_ns else 0.0
        return self.loss + self.corruption + too_late


@dataclass(slots=True)
class _Link:
    """One direction between two nodes."""

    latency_ns: int
    jitter_ns: int
    random: Random
    jitter_bits: int = field(init=False)

    def __post_init__(self) -> None:
        self.jitter_bits = (self.jitter_ns + 1).bit_length()


@dataclass(slots=True)
class _Stream:
    """One direction of a reliable connection; `generation` rises when it breaks."""

    generation: int = 0
    arrived_ns: int = 0


@dataclass(slots=True, kw_only=True)
class NetworkCounts:
    """Packet statistics."""

    sent: int = 0
    sent_mesh: int = 0
    """How many of the sent datagrams were mesh traffic."""
    lost: int = 0
    cut: int = 0
    duplicated: int = 0
    corrupted: int = 0
    frames: int = 0
    frames_lost: int = 0


@dataclass(slots=True)
class Network:
    """All links between the named nodes. A packet is delivered by calling the sender's callback."""

    clock: VirtualClock
    streams: RandomStreams
    trace: Trace
    weather: Weather = field(default_factory=Weather)
    cuts: list[Cut] = field(default_factory=list)
    counts: NetworkCounts = field(default_factory=NetworkCounts)
    corrupted: OrderedDict[bytes, None] = field(default_factory=OrderedDict)
    """The latest corrupted datagrams, as they are delivered."""
    single_losses: dict[tuple[str, str], int] = field(default_factory=dict)
    """By "from" or "to" and a node: which of its next IKE messages is lost, counted from 1."""
    _links: dict[tuple[str, str], _Link] = field(default_factory=dict)
    _connections: dict[tuple[str, str], _Stream] = field(default_factory=dict)
    _neighbours: dict[str, dict[str, None]] = field(default_factory=dict)
    """By node: the nodes with which it has streams."""

    def cut(
        self, sources: Iterable[str], destinations: Iterable[str], traffic: frozenset[Traffic] = ALL_TRAFFIC
    ) -> Cut:
        """Cuts one direction until `repair`."""
        cut = Cut(sources=frozenset(sources), destinations=frozenset(destinations), traffic=traffic)
        self.cuts.append(cut)
        return cut

    def repair(self, cut: Cut) -> None:
        """Remove a cut, if it still exists."""
        if cut in self.cuts:
            self.cuts.remove(cut)

    def is_cut(self, source: str, destination: str, traffic: Traffic) -> bool:
        for cut in self.cuts:  # noqa: SIM110 - most of the time there is none, and this is asked all the time
            if cut.holds(source, destination, traffic):
                return True
        return False

    def passes(self, one: str, other: str, traffic: Traffic) -> bool:
        """True if neither direction is cut."""
        if not self.cuts:
            return True
        return not self.is_cut(one, other, traffic) and not self.is_cut(other, one, traffic)

    def set_latency(self, source: str, destination: str, latency_ns: int) -> None:
        """Replace the random latency of one direction."""
        random = self.streams.stream("link", source, destination)
        self._links[source, destination] = _Link(latency_ns, latency_ns // 8, random)

    def latency_ns(self, source: str, destination: str) -> int:
        """One way, without jitter."""
        return self._link(source, destination).latency_ns

    def send(
        self, source: str, destination: str, traffic: Traffic, data: bytes, deliver: Callable[[bytes], None]
    ) -> None:
        """Sends a datagram: `deliver` is called never, once or twice."""
        self.counts.sent += 1
        self.counts.sent_mesh += traffic is Traffic.MESH
        link = self._links.get((source, destination)) or self._link(source, destination)
        draw, weather = link.random.random, self.weather
        # Always draw every number, so that a cut does not shift the link's random stream.
        lost = draw() < weather.loss
        duplicated = draw() < weather.duplication
        corrupted = draw() < weather.corruption
        delays_ns = (self._delay_ns(link), self._delay_ns(link))
        self.trace.record(source, f"{traffic.word} to {destination}", data)
        if self.cuts and self.is_cut(source, destination, traffic):
            self.counts.cut += 1
            return
        if traffic is Traffic.IKE and self._loses_once(source, destination):
            lost = True
        if lost:
            self.counts.lost += 1
            return
        self.counts.duplicated += duplicated
        if corrupted:
            data = self._corrupt(data, link)
        arrive = partial(self._arrive, source, destination, traffic, data, deliver)
        for delay_ns in delays_ns[: 1 + duplicated]:
            self.clock.at(self.clock.now_ns + delay_ns, arrive)

    def send_aside(
        self, source: str, destination: str, traffic: Traffic, deliver: Callable[[], None]
    ) -> None:
        """Send a datagram that may be lost, without changing the fate of the link's other datagrams."""
        is_lost = (
            self.weather.loss
            and self.streams.stream("aside", source, destination, self.clock.now_ns).random()
            < self.weather.loss
        )
        if not is_lost and not self.is_cut(source, destination, traffic):
            self.clock.after(self._link(source, destination).latency_ns, deliver)

    def _loses_once(self, source: str, destination: str) -> bool:
        for key in (("from", source), ("to", destination)):
            if key in self.single_losses:
                self.single_losses[key] -= 1
                if not self.single_losses[key]:
                    del self.single_losses[key]
                    return True
        return False

    def send_frame(
        self, source: str, destination: str, data: bytes, deliver: Callable[[bytes], None]
    ) -> None:
        """Sends a frame over a reliable ordered stream: lost only if the stream breaks."""
        self.counts.frames += 1
        link = self._link(source, destination)
        stream = self._stream(source, destination)
        retransmissions = 0
        while retransmissions < _RETRANSMISSIONS_MAX and link.random.random() < self.weather.loss:
            retransmissions += 1
        delay_ns = self._delay_ns(link) + retransmissions * _RETRANSMISSION_NS
        self.trace.record(source, f"frame to {destination}", data)
        if not self.passes(source, destination, Traffic.STREAM) or retransmissions == _RETRANSMISSIONS_MAX:
            self.break_streams(source, destination)
            self.counts.frames_lost += 1
            return
        stream.arrived_ns = max(self.clock.now_ns + delay_ns, stream.arrived_ns)
        generation = stream.generation

        def arrive() -> None:
            if stream.generation != generation or not self.passes(source, destination, Traffic.STREAM):
                self.counts.frames_lost += 1
                return
            self.trace.record(destination, f"frame from {source}", data)
            deliver(data)

        self.clock.at(stream.arrived_ns, arrive)

    def break_streams(self, one: str, other: str | None = None) -> None:
        """Break the streams between two nodes, or all of one node. Frames in flight are lost."""
        for neighbour in self._neighbours.get(one, ()) if other is None else (other,):
            for ends in ((one, neighbour), (neighbour, one)):
                stream = self._connections.get(ends)
                if stream is not None:
                    stream.generation += 1
                    stream.arrived_ns = 0

    def _arrive(
        self, source: str, destination: str, traffic: Traffic, data: bytes, deliver: Callable[[bytes], None]
    ) -> None:
        if self.cuts and self.is_cut(source, destination, traffic):
            self.counts.cut += 1
            return
        self.trace.record(destination, f"{traffic.word} from {source}", data)
        deliver(data)

    def _corrupt(self, data: bytes, link: _Link) -> bytes:
        self.counts.corrupted += 1
        bit = link.random.randrange(8 * len(data))
        changed = bytearray(data)
        changed[bit // 8] ^= 1 << bit % 8
        self.corrupted[bytes(changed)] = None
        while len(self.corrupted) > _CORRUPTED_KEPT_MAX:
            self.corrupted.popitem(last=False)
        return bytes(changed)

    def _delay_ns(self, link: _Link) -> int:
        # An inlined randrange(jitter_ns + 1), which saves three function calls.
        draw, bits, jitter_ns = link.random.getrandbits, link.jitter_bits, link.jitter_ns
        extra_ns = draw(bits)
        while extra_ns > jitter_ns:
            extra_ns = draw(bits)
        delay_ns = link.latency_ns + extra_ns
        if link.random.random() < self.weather.lateness:
            delay_ns += link.random.randrange(self.weather.late_ns + 1)
        return delay_ns

    def _stream(self, source: str, destination: str) -> _Stream:
        stream = self._connections.get((source, destination))
        if stream is None:
            stream = self._connections[source, destination] = _Stream()
            self._neighbours.setdefault(source, {})[destination] = None
            self._neighbours.setdefault(destination, {})[source] = None
        return stream

    def _link(self, source: str, destination: str) -> _Link:
        link = self._links.get((source, destination))
        if link is None:
            # Both directions of a path are about equally long.
            one, other = sorted((source, destination))
            latency_ns = self.streams.stream("latency", one, other).randrange(
                1 * MILLISECOND_NS, 25 * MILLISECOND_NS
            )
            link = _Link(latency_ns, latency_ns // 8, self.streams.stream("link", source, destination))
            self._links[source, destination] = link
        return link
