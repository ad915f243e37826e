"""Notices from the ESP counters that this gateway's clients may have lost their traffic.

The counters prove nothing, because a client may only be talking to a host that is down. They start a drill.
"""

import math
from collections import Counter, deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path

from gossipsa.daemon.clients.counters import Traffic

_WINDOW_S = 4.0
_PACKETS_MIN = 2
"""A client counts as sending if this many of its packets arrive in one window."""
_STEADY_WINDOWS = 2
_EXCUSED_S = 300.0
"""Some clients never get replies. They start one drill in this time."""
_STALE_S = 15.0
"""The counters are not read while the gateway has no clients."""


class ReplyWatch:
    """Adds up each CHILD_SA's packets in windows of a few seconds.

    Args:
        count_errors: returns how many ICMP errors the host has sent. These are no replies, although a
            firewall that rejects a packet, or a missing route, sends them through the tunnel.
    """

    def __init__(self, count_errors: Callable[[], int]) -> None:
        self._count_errors = count_errors
        self._errors = count_errors()
        self._received: Counter[int] = Counter()
        self._sent: Counter[int] = Counter()
        self._begun_s = self._excused_s = -math.inf
        self._earlier: deque[set[int]] = deque([set()], _STEADY_WINDOWS)
        """The senders of the last windows."""
        self._excused: set[int] = set()
        self._had_replies: set[int] = set()
        self._is_suspicious = False
        self._unanswered = 0
        self._is_certain = self._expects_replies = False
        self._has_replies = False

    def note(self, changes: Iterable[Traffic], now_s: float) -> None:
        """Take one reading of the counters."""
        for spi, received, sent in changes:
            self._received[spi] += received
            self._sent[spi] += sent
        if now_s - self._begun_s >= _WINDOW_S:
            if now_s - self._excused_s >= _EXCUSED_S:
                self._excused, self._excused_s = set(), now_s
            self._judge()
            self._received, self._sent, self._begun_s = Counter(), Counter(), now_s

    def note_arrival(self) -> None:
        """Clients have moved here. They are taken to have had replies."""
        self._expects_replies = True

    def take_suspicion(self) -> bool:
        """Return whether there is new cause for a drill, since the last call."""
        is_suspicious, self._is_suspicious = self._is_suspicious, False
        return is_suspicious

    def unanswered(self, now_s: float, *, only_certain: bool) -> int:
        """How many clients send, if none of them gets a reply; otherwise 0.

        With `only_certain`, some of them must have had replies, and not even ICMP errors may go to them.
        """
        is_known = now_s - self._begun_s < _STALE_S and (self._is_certain or not only_certain)
        return self._unanswered if is_known else 0

    def has_replies(self, now_s: float) -> bool:
        """True if most of the clients that send get replies."""
        return self._has_replies and now_s - self._begun_s < _STALE_S

    def _judge(self) -> None:
        senders = {spi for spi, count in self._received.items() if count >= _PACKETS_MIN}
        before, self._errors = self._errors, self._count_errors()
        errors, sent = self._errors - before, sum(self._sent[spi] for spi in senders)
        # The two counts are not read at the same moment.
        is_only_errors = sent <= errors + math.ceil(errors / 4)
        starved = senders if is_only_errors else {spi for spi in senders if not self._sent[spi]}
        answered = senders - starved
        self._had_replies = answered | (senders if self._expects_replies else self._had_replies & senders)
        self._expects_replies &= not senders
        self._unanswered = 0 if answered else len(starved)
        self._is_certain = not sent and bool(self._had_replies)
        self._has_replies = len(answered) > len(starved)
        self._excused -= answered
        if not self._has_replies and starved - self._excused:
            self._is_suspicious = True
            self._excused |= starved
        steady = set.intersection(*self._earlier)
        if 2 * sum(not self._received[spi] for spi in steady) > len(steady):
            # Their packets may be dropped before they are decrypted, or go to another host.
            self._is_suspicious = True
        # The window in which an outage begins has too few packets to count.
        if senders or not self._received.total():
            self._earlier.append(senders)


def count_icmp_errors() -> int:
    """How many `destination unreachable` and `time exceeded` messages this host has sent."""
    counts: dict[str, str] = {}
    with suppress(OSError, ValueError):
        lines = Path("/proc/self/net/snmp").read_text().splitlines()
        names, values = (line.split() for line in lines if line.startswith("Icmp:"))
        counts.update(zip(names, values, strict=True))
        words = Path("/proc/self/net/snmp6").read_text().split()
        counts.update(zip(words[::2], words[1::2], strict=True))
    kinds = ("OutDestUnreachs", "OutTimeExcds")
    return sum(int(counts.get(prefix + kind, 0)) for prefix in ("", "Icmp6") for kind in kinds)
