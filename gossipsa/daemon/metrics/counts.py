"""Counters of the daemon's own IO, such as packets sent, received, dropped and refused."""

from collections import Counter
from enum import StrEnum

from gossipsa.daemon.transport.send_failures import SendFailures


class Count(StrEnum):
    """The counter names, as they appear in metrics."""

    DATAGRAMS_RECEIVED = "datagrams_received"
    DATAGRAMS_SENT = "datagrams_sent"
    DATAGRAMS_OVERSIZED = "datagrams_oversized"
    DATAGRAMS_UNREAD = "datagrams_unread"
    DATAGRAMS_STALE = "datagrams_stale"
    DATAGRAMS_UNSENT = "datagrams_unsent"
    FRAMES_RECEIVED = "frames_received"
    FRAMES_SENT = "frames_sent"
    FRAMES_DROPPED = "frames_dropped"
    FRAMES_LOST = "frames_lost"
    STREAMS_ACCEPTED = "streams_accepted"
    STREAMS_REFUSED = "streams_refused"
    STREAMS_BROKEN = "streams_broken"
    STREAM_CONNECTS_FAILED = "stream_connects_failed"
    IKE_PROBES_SENT = "ike_probes_sent"
    IKE_PROBES_UNSENT = "ike_probes_unsent"
    IKE_PROBES_ANSWERED = "ike_probes_answered"
    IKE_MESSAGES_PASSED = "ike_messages_passed"
    IKE_MESSAGES_IGNORED = "ike_messages_ignored"
    IKE_MESSAGES_SENT = "ike_messages_sent"
    IKE_MESSAGES_UNSENT = "ike_messages_unsent"
    ANNOUNCEMENTS_UNSENT = "announcements_unsent"
    SEQUENCE_NUMBER_READS = "sequence_number_reads"
    SEQUENCE_NUMBER_READS_FAILED = "sequence_number_reads_failed"
    ADMIN_REQUESTS = "admin_requests"
    ADMIN_REQUESTS_BAD = "admin_requests_bad"
    LOG_LINES_DROPPED = "log_lines_dropped"


_UNSENT = {
    Count.DATAGRAMS_UNSENT: "mesh datagram",
    Count.FRAMES_DROPPED: "mesh message",
    Count.IKE_PROBES_UNSENT: "liveness probe",
    Count.IKE_MESSAGES_UNSENT: "IKE message",
    Count.ANNOUNCEMENTS_UNSENT: "ARP or neighbour announcement",
}


class Counts:
    """The counter values, which all parts of the daemon increment and the metrics read.

    Attributes:
        send_failures: the events for what was counted by `unsent`.
    """

    def __init__(self) -> None:
        self._numbers: Counter[Count] = Counter()
        self.send_failures = SendFailures()

    def unsent(self, count: Count, route: object, cause: Exception | str, number: int = 1) -> None:
        """Count packets that this host could not send, and report them as an error event.

        Args:
            route: the destination, optionally followed by the source.
        """
        self.add(count, number)
        self.send_failures.add(_UNSENT[count], route, cause, number)

    def add(self, count: Count, number: int = 1) -> None:
        self._numbers[count] += number

    def __getitem__(self, count: Count) -> int:
        return self._numbers[count]

    def items(self) -> list[tuple[Count, int]]:
        """All counters, including those at zero."""
        return [(count, self._numbers[count]) for count in Count]
