"""Probes: a series of pings to one target, backed by indirect pings through relays and by a ping over TCP.

A probe succeeds with the first answer to any of its pings, and fails when its attempts are used up. Each gap
is measured from when the previous ping was actually sent, so a local stall costs one attempt rather than the
whole probe.
"""

from collections.abc import Callable

import msgspec

from gossipsa.core.swim.messages import IndirectAck, Message, Nack, Ping, PingRequest, StreamPing
from gossipsa.core.swim.reachability import Transport
from gossipsa.core.swim.settings import NEVER_NS, SwimSettings
from gossipsa.identifiers import BootId, GatewayName

OUTSTANDING_MAX = 8_192
"""Maximum number of sequence numbers that await an answer."""
RESTARTS_MAX = 2
"""How often one probe may restart after local stalls."""
REQUESTERS_MAX = 16
"""Maximum number of members on whose behalf one probe runs."""

type Post = tuple[GatewayName, Message]
"""A receiver and the message for it."""


class Probe(msgspec.Struct, kw_only=True):
    """The state of a probe in progress."""

    target: GatewayName
    ack_wait_ns: int
    gap_ns: int
    accuse: bool
    """True for our own probe, which uses relays and raises a suspicion if it fails."""
    locate: bool = False
    """True to request the target's network coordinate."""
    stream_attempt: int = 0
    """The attempt that also pings over TCP; 0 for none."""
    attempts: int = 0
    """Pings sent since the probe started or restarted."""
    next_step_ns: int = 0
    restarts: int = 0
    """How often the probe has restarted after a local stall."""
    extended: bool = False
    """True if the probe got a second run because no relay responded in the first."""
    relays: list[GatewayName] = msgspec.field(default_factory=list)
    """The relays that were asked."""
    nacks: dict[GatewayName, None] = msgspec.field(default_factory=dict)
    """The relays that sent a Nack, which shows that our own connectivity works."""
    requesters: dict[GatewayName, int] = msgspec.field(default_factory=dict)
    """The members that requested this probe, with the sequence numbers of their requests."""
    nack_ns: int | None = None
    """When to send the requesters a Nack if the target has not answered."""
    multiplier: int = 1
    """The local health multiplier by which the waits were stretched."""
    patience_ns: int = 0
    """The local lag that `ack_wait_ns` allows for."""


class ProbeAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The result of matching an Ack to its ping."""

    rtt_ns: int
    transport: Transport
    probe: Probe | None
    """The probe that the Ack ended; None if no probe of the sender was in progress."""


class _Outstanding(msgspec.Struct, frozen=True, kw_only=True):
    target: GatewayName
    asked: GatewayName
    """The target itself, or a relay."""
    sent_ns: int
    transport: Transport = Transport.DATAGRAM
    tests_stream: bool = False
    """True for a test of the TCP path, as opposed to a probe's fallback to TCP."""


class Prober:
    """Runs the probes in progress, at most one per target.

    Attributes:
        probes: the probes by target.
    """

    def __init__(self, settings: SwimSettings) -> None:
        self._settings = settings
        self.probes: dict[GatewayName, Probe] = {}
        self._outstanding: dict[int, _Outstanding] = {}
        self._lapsed: list[tuple[GatewayName, Transport]] = []
        self._streams_tried: dict[GatewayName, int] = {}
        """The sequence number of the last unanswered TCP ping, by target."""
        self._vouchers: dict[GatewayName, GatewayName] = {}
        """By target, the relay whose IndirectAck ended the last probe."""
        self._outdated_ns: dict[GatewayName, int] = {}
        """By target: pings from before this time were followed by an answer over UDP, or by a declaration."""
        self._sequence = 0
        self._patience_ns = 0

    def __contains__(self, target: GatewayName) -> bool:
        return target in self.probes

    def next_deadline_ns(self) -> int | None:
        due_ns: int | None = None
        for probe in self.probes.values():
            if due_ns is None or probe.next_step_ns < due_ns:
                due_ns = probe.next_step_ns
            if probe.nack_ns is not None and probe.nack_ns < due_ns:
                due_ns = probe.nack_ns
        return due_ns

    def ping(self, target: GatewayName, *, now_ns: int, locate: bool = False) -> tuple[GatewayName, Ping]:
        """Return a single ping whose answer is expected, without starting a probe."""
        return (target, Ping(sequence=self._expect(target, target, now_ns), locate=locate))

    def stream_ping(self, target: GatewayName, *, now_ns: int) -> Post:
        """Return a single ping to send over TCP."""
        return self._stream_ping(target, now_ns, tests_stream=True)

    def _stream_ping(self, target: GatewayName, now_ns: int, *, tests_stream: bool) -> Post:
        sequence = self._expect(target, target, now_ns, Transport.STREAM, tests_stream=tests_stream)
        self._streams_tried[target] = sequence
        return (target, StreamPing(sequence=sequence))

    def tries_stream(self, target: GatewayName) -> bool:
        """Return True while a TCP ping to the target awaits its answer."""
        return target in self._streams_tried

    def take_lapsed(self) -> list[tuple[GatewayName, Transport]]:
        """Return and clear the target and transport of each ping that was unanswered for `late_ack_ns`."""
        lapsed, self._lapsed = self._lapsed, []
        return lapsed

    def start(
        self,
        target: GatewayName,
        *,
        ack_wait_ns: int,
        multiplier: int,
        accuse: bool,
        now_ns: int,
        locate: bool = False,
        stream_attempt: int = 0,
    ) -> list[Post]:
        """Start a probe, or join the one in progress for this target.

        Args:
            ack_wait_ns: the time within which this target usually answers.
            multiplier: the local health multiplier, which stretches the waits.
            accuse: see `Probe.accuse`.
            locate: see `Probe.locate`.
            stream_attempt: see `Probe.stream_attempt`.
        """
        probe = self.probes.get(target)
        if probe is not None:
            probe.accuse |= accuse
            if stream_attempt and not probe.stream_attempt:
                probe.stream_attempt = max(stream_attempt, probe.attempts + 1)
            return []
        if len(self.probes) >= self._settings.probes_max:
            return []
        probe = Probe(
            target=target,
            ack_wait_ns=(ack_wait_ns + self._patience_ns) * multiplier,
            gap_ns=self._settings.ping_gap_ns * multiplier,
            accuse=accuse,
            locate=locate,
            stream_attempt=stream_attempt,
            multiplier=multiplier,
            patience_ns=self._patience_ns,
        )
        self.probes[target] = probe
        return self._attempt(probe, now_ns)

    def relay(
        self,
        target: GatewayName,
        *,
        requester: GatewayName,
        sequence: int,
        ack_wait_ns: int,
        multiplier: int,
        now_ns: int,
    ) -> list[Post]:
        """Probe a target on behalf of `requester`."""
        posts = self.start(
            target, ack_wait_ns=ack_wait_ns, multiplier=multiplier, accuse=False, now_ns=now_ns
        )
        probe = self.probes.get(target)
        if probe is None or len(probe.requesters) >= REQUESTERS_MAX:
            return [(requester, Nack(sequence=sequence))]
        probe.requesters[requester] = sequence
        if probe.nack_ns is None:
            probe.nack_ns = now_ns + min(probe.ack_wait_ns, 2 * probe.gap_ns)
        return posts

    def acked(
        self,
        sender: GatewayName,
        sequence: int,
        boot: BootId,
        *,
        now_ns: int,
        transport: Transport = Transport.DATAGRAM,
    ) -> tuple[ProbeAnswer | None, list[Post]]:
        """Match an Ack to its ping and end the probe.

        Returns:
            The answer (None if the ping is unknown or expired), and IndirectAcks for the requesters.
        """
        asked = self._outstanding.get(sequence)
        if (
            asked is None
            or asked.asked != sender
            or asked.target != sender
            or asked.transport is not transport
        ):
            return None, []
        self._forget(sequence)
        if transport is Transport.DATAGRAM:
            self._outdate(sender, asked.sent_ns)
        self._vouchers.pop(sender, None)
        probe = self.probes.pop(sender, None)
        posts: list[Post] = []
        if probe is not None:
            posts = [
                (requester, IndirectAck(sequence=theirs, boot=boot))
                for requester, theirs in probe.requesters.items()
            ]
        return ProbeAnswer(rtt_ns=max(0, now_ns - asked.sent_ns), transport=transport, probe=probe), posts

    def relayed(self, relay: GatewayName, sequence: int) -> GatewayName | None:
        """Process an IndirectAck. Return the target that answered, or None if the report is ignored.

        A report is ignored if we did not request it. It is also ignored if the same relay ended the previous
        probe and other relays were asked, so one lying relay can cover for a dead member only once.
        """
        asked = self._outstanding.get(sequence)
        if asked is None or asked.asked != relay or asked.target == relay:
            return None
        del self._outstanding[sequence]
        probe = self.probes.get(asked.target)
        if probe is None:
            return asked.target
        if len(probe.relays) > 1 and self._vouchers.get(asked.target) == relay:
            return None
        self._vouchers[asked.target] = relay
        if len(self._vouchers) > self._settings.members_max:
            del self._vouchers[next(iter(self._vouchers))]
        del self.probes[asked.target]
        return asked.target

    def nacked(self, relay: GatewayName, sequence: int) -> None:
        """Record a relay's report that the target has not answered yet."""
        asked = self._outstanding.get(sequence)
        if asked is None or asked.asked != relay:
            return
        probe = self.probes.get(asked.target)
        if probe is not None:
            probe.nacks[relay] = None

    def cancel(self, target: GatewayName) -> None:
        """Stop the probe of a target, if there is one."""
        self.probes.pop(target, None)
        if self._outstanding:
            self._outdate(target, next(reversed(self._outstanding.values())).sent_ns)

    def _outdate(self, target: GatewayName, before_ns: int) -> None:
        self._outdated_ns[target] = max(before_ns, self._outdated_ns.get(target, NEVER_NS))
        if len(self._outdated_ns) > self._settings.members_max:
            del self._outdated_ns[next(iter(self._outdated_ns))]

    def allow_for_lag(self, patience_ns: int) -> None:
        """Set the local lag that waits allow for. Those in progress shrink too, as a stall's effect fades."""
        self._patience_ns = patience_ns
        for probe in self.probes.values():
            if patience_ns < probe.patience_ns:
                excess_ns = (probe.patience_ns - patience_ns) * probe.multiplier
                probe.patience_ns = patience_ns
                probe.ack_wait_ns -= excess_ns
                if self._awaits_ack(probe):
                    probe.next_step_ns -= excess_ns

    def _awaits_ack(self, probe: Probe) -> bool:
        return probe.attempts in (1, self._settings.ping_attempts)

    def restart(self, *, now_ns: int) -> None:
        """Restart the probes in progress after a local stall, because answers may be waiting unread."""
        for probe in self.probes.values():
            # Restarts are limited, so that a host that is always late still detects failures.
            if probe.restarts < RESTARTS_MAX:
                probe.restarts += 1
                probe.attempts = 0
                probe.next_step_ns = now_ns

    def due(
        self, *, relays_for: Callable[[GatewayName], list[GatewayName]], now_ns: int
    ) -> tuple[list[Post], list[Probe]]:
        """Advance the probes whose next step is due.

        Args:
            relays_for: chooses members to ask for an indirect probe of a target.

        Returns:
            The messages to send, and the probes that failed.
        """
        self._expire(now_ns)
        posts: list[Post] = []
        failed: list[Probe] = []
        for probe in tuple(self.probes.values()):
            if probe.nack_ns is not None and now_ns >= probe.nack_ns:
                posts += [(name, Nack(sequence=theirs)) for name, theirs in probe.requesters.items()]
                probe.nack_ns = None
            if now_ns < probe.next_step_ns:
                continue
            if probe.attempts >= self._settings.ping_attempts and not self._extend(probe, relays_for):
                del self.probes[probe.target]
                failed.append(probe)
                continue
            posts += self._attempt(probe, now_ns)
            if probe.accuse and probe.attempts in self._settings.relay_attempts:
                posts += self._ask_relays(probe, relays_for(probe.target), now_ns)
        return posts, failed

    def _extend(self, probe: Probe, relays_for: Callable[[GatewayName], list[GatewayName]]) -> bool:
        """Give a probe a second run if no relay responded, because the fault may be local."""
        if not probe.accuse or probe.extended or probe.nacks or not self._settings.relay_attempts:
            return False
        if not self._settings.second_look:
            return False
        if not relays_for(probe.target):
            return False
        probe.extended = True
        probe.attempts = self._settings.relay_attempts[0] - 1
        return True

    def _attempt(self, probe: Probe, now_ns: int) -> list[Post]:
        probe.attempts += 1
        probe.next_step_ns = now_ns + (probe.ack_wait_ns if self._awaits_ack(probe) else probe.gap_ns)
        posts: list[Post] = [self.ping(probe.target, now_ns=now_ns, locate=probe.locate)]
        if probe.attempts == probe.stream_attempt:
            posts.append(self._stream_ping(probe.target, now_ns, tests_stream=False))
        return posts

    def _ask_relays(self, probe: Probe, relays: list[GatewayName], now_ns: int) -> list[Post]:
        probe.relays += [relay for relay in relays if relay not in probe.relays]
        return [
            (relay, PingRequest(sequence=self._expect(probe.target, relay, now_ns), target=probe.target))
            for relay in relays
        ]

    def _expect(
        self,
        target: GatewayName,
        asked: GatewayName,
        now_ns: int,
        transport: Transport = Transport.DATAGRAM,
        *,
        tests_stream: bool = False,
    ) -> int:
        self._sequence = (self._sequence + 1) % (1 << 32)
        if len(self._outstanding) >= OUTSTANDING_MAX:
            self._forget(next(iter(self._outstanding)))
        self._outstanding[self._sequence] = _Outstanding(
            target=target, asked=asked, sent_ns=now_ns, transport=transport, tests_stream=tests_stream
        )
        return self._sequence

    def _forget(self, sequence: int) -> None:
        asked = self._outstanding.pop(sequence)
        if self._streams_tried.get(asked.target) == sequence:
            del self._streams_tried[asked.target]

    def _expire(self, now_ns: int) -> None:
        # Insertion order is the order of sending.
        while self._outstanding:
            sequence, oldest = next(iter(self._outstanding.items()))
            if now_ns - oldest.sent_ns <= self._settings.late_ack_ns:
                return
            self._forget(sequence)
            # The pings of a brief outage time out after its end, when they say nothing about the path.
            is_outdated = oldest.sent_ns < self._outdated_ns.get(oldest.target, NEVER_NS)
            if oldest.asked == oldest.target and (oldest.tests_stream or not is_outdated):
                self._lapsed.append((oldest.target, oldest.transport))
