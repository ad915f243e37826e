"""Evaluates a run: outage times and failed checks.

It uses only what the clients observed, because a gateway's own report of success proves nothing.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import pairwise

from gossipsa.cli.demo.observation import ClientObservation, PacketSeen
from gossipsa.identifiers import Endpoint


class FailureKind(Enum):
    """The checks that can fail, each with its message."""

    NOTHING_AT_STAKE = "The killed gateway had no clients"
    NEVER_SERVED = "A client had no traffic even before the kill"
    CUT_OFF = "A client had no traffic at the end of the run"
    NUMBER_REUSED = "A client received a sequence number twice under one key"
    IV_REUSED = "A client received an IV twice under one key"
    UNINVITED = "A client received ESP from a gateway that it does not use"
    TWO_GATEWAYS = "A gateway served a client again after another had taken over"
    SERVED_AFTER_KILL = "A client received ESP from the killed gateway long after the kill"
    MOVED_FOR_NOTHING = "A client was moved away from a gateway that was alive"
    MOVED_TWICE = "A client was moved more than once"


@dataclass(frozen=True, slots=True, kw_only=True)
class Failure:
    """One failed check."""

    kind: FailureKind
    client: str
    """Empty if the check concerns no particular client."""
    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """When things happened, in nanoseconds of CLOCK_MONOTONIC."""

    killed: Endpoint
    """The IKE endpoint of the gateway that was killed."""
    started_at_ns: int
    """When the measurement started. Every client had traffic by then."""
    killed_at_ns: int
    ended_at_ns: int
    """When the clients stopped sending."""
    served_within_ns: int
    """A client that is served receives a packet at least this often."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Silence:
    """The longest time for which one client received nothing."""

    client: str
    begins_at_ns: int
    ends_at_ns: int

    @property
    def length_ns(self) -> int:
        return self.ends_at_ns - self.begins_at_ns


@dataclass(frozen=True, slots=True, kw_only=True)
class Spread:
    """Median, 99th percentile and maximum (nearest rank) of some durations."""

    median_ns: int
    p99_ns: int
    max_ns: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of a run."""

    failures: tuple[Failure, ...]
    moved: tuple[Silence, ...]
    """The longest gap of each client of the killed gateway."""
    undisturbed: tuple[Silence, ...]
    """The longest gap of each other client. Normally this is about the interval between its packets."""
    packets: int

    @property
    def is_success(self) -> bool:
        return not self.failures


def judge(observations: Sequence[ClientObservation], run: Run) -> Verdict:
    """Run all checks on what the clients observed."""
    failures = [
        Failure(kind=kind, client=observation.client, detail=detail)
        for observation in observations
        for check in _CHECKS
        for kind, detail in check(observation, run)
    ]
    orphans = [each for each in observations if each.first_gateway == run.killed]
    if not orphans:
        failures.append(Failure(kind=FailureKind.NOTHING_AT_STAKE, client="", detail=str(run.killed)))
    others = [each for each in observations if each.first_gateway != run.killed]
    return Verdict(
        failures=tuple(failures),
        moved=tuple(longest_silence(each, run) for each in orphans),
        undisturbed=tuple(longest_silence(each, run) for each in others),
        packets=sum(len(each.packets) for each in observations),
    )


def longest_silence(observation: ClientObservation, run: Run) -> Silence:
    """The longest gap between two packets, or between a packet and the start or end of the run."""
    received = [
        packet.at_ns for packet in observation.packets if run.started_at_ns < packet.at_ns < run.ended_at_ns
    ]
    marks = [run.started_at_ns, *received, run.ended_at_ns]
    begins_at_ns, ends_at_ns = max(pairwise(marks), key=lambda gap: gap[1] - gap[0])
    return Silence(client=observation.client, begins_at_ns=begins_at_ns, ends_at_ns=ends_at_ns)


def spread(silences: Sequence[Silence]) -> Spread | None:
    """The distribution of the lengths of gaps; None if there are no gaps."""
    if not silences:
        return None
    lengths_ns = sorted(silence.length_ns for silence in silences)

    def rank(percent: int) -> int:
        return lengths_ns[-(-percent * len(lengths_ns) // 100) - 1]

    return Spread(median_ns=rank(50), p99_ns=rank(99), max_ns=lengths_ns[-1])


Finding = tuple[FailureKind, str]


def _served(observation: ClientObservation, run: Run) -> Iterator[Finding]:
    packets = observation.packets
    if not any(packet.at_ns < run.killed_at_ns for packet in packets):
        yield FailureKind.NEVER_SERVED, f"{len(packets)} packets in all"
    if not any(run.ended_at_ns - run.served_within_ns <= packet.at_ns for packet in packets):
        last_ns = max((packet.at_ns for packet in packets), default=run.started_at_ns)
        yield FailureKind.CUT_OFF, f"no packet for {(run.ended_at_ns - last_ns) / 1e9:.1f} s at the end"


def _numbers_used_once(observation: ClientObservation, run: Run) -> Iterator[Finding]:
    numbers: set[tuple[int, int]] = set()
    vectors: set[tuple[int, bytes]] = set()
    for packet in observation.packets:
        origin = f"SPI {packet.spi:08x}, number {packet.sequence}, from {packet.gateway}"
        if (packet.spi, packet.sequence) in numbers:
            yield FailureKind.NUMBER_REUSED, origin
        if (packet.spi, packet.iv) in vectors:
            yield FailureKind.IV_REUSED, origin
        numbers.add((packet.spi, packet.sequence))
        vectors.add((packet.spi, packet.iv))


def _one_gateway_at_a_time(observation: ClientObservation, run: Run) -> Iterator[Finding]:
    # A gateway may send ESP only from the client's confirmation of its redirect until the next move.
    uninvited = [
        packet for packet in observation.packets if packet.gateway != _gateway_at(observation, packet.at_ns)
    ]
    if uninvited:
        first = uninvited[0]
        yield FailureKind.UNINVITED, f"{len(uninvited)} packets, the first from {first.gateway}"
    turns = _priority(observation.packets)
    if len(set(turns)) < len(turns):
        yield FailureKind.TWO_GATEWAYS, " then ".join(str(gateway) for gateway in turns)
    late_ns = run.killed_at_ns + run.served_within_ns
    if any(packet.gateway == run.killed and packet.at_ns > late_ns for packet in observation.packets):
        yield FailureKind.SERVED_AFTER_KILL, str(run.killed)


def _moved_with_reason(observation: ClientObservation, run: Run) -> Iterator[Finding]:
    for move in observation.moves:
        if move.origin != run.killed or move.at_ns < run.killed_at_ns:
            yield FailureKind.MOVED_FOR_NOTHING, f"from {move.origin} to {move.destination}"
    if len(observation.moves) > 1:
        yield FailureKind.MOVED_TWICE, " then ".join(str(move.destination) for move in observation.moves)


def _gateway_at(observation: ClientObservation, at_ns: int) -> Endpoint:
    """Which gateway the client used at a time; from the moment of a move on, the new one."""
    gateway = observation.first_gateway
    for move in observation.moves:
        if move.at_ns <= at_ns:
            gateway = move.destination
    return gateway


def _priority(packets: Sequence[PacketSeen]) -> list[Endpoint]:
    """The senders of the packets in order, without consecutive repeats."""
    turns: list[Endpoint] = []
    for packet in packets:
        if not turns or turns[-1] != packet.gateway:
            turns.append(packet.gateway)
    return turns


_CHECKS: tuple[Callable[[ClientObservation, Run], Iterator[Finding]], ...] = (
    _served,
    _numbers_used_once,
    _one_gateway_at_a_time,
    _moved_with_reason,
)
