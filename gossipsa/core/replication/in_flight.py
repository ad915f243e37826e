"""Tracks unacknowledged messages to one gateway, and decides when to retransmit.

TCP loses nothing unless the connection breaks. A missing acknowledgement usually means that the receiver is
slow, and retransmissions make it slower: during a large failover, gateways would spend all their time on
duplicates. The timeout therefore adapts to the measured response time, as in RFC 6298.
"""

from gossipsa.identifiers import ClientId

IN_FLIGHT_MAX = 1_024
"""Window for short per-client messages, such as drops. Further clients wait."""
_MANY = 8
"""Retransmitting fewer clients than this is cheap, and causes no backoff."""
_INTERVALS_MAX = 8
_ROUND_TRIPS = 3


class ResendTimer:
    """An adaptive retransmission timeout, `wait_ns`.

    Args:
        interval_ns: the minimum timeout.
    """

    def __init__(self, interval_ns: int) -> None:
        self.interval_ns = self.wait_ns = interval_ns

    def answered(self, *, after_ns: int) -> None:
        """Adapt to the response time of a message that was sent only once (Karn's algorithm)."""
        self._set(_ROUND_TRIPS * after_ns)

    def ran_out(self, *, clients: int) -> None:
        """Back off after a timeout, if many clients were in flight."""
        if clients >= _MANY:
            self._set(2 * self.wait_ns)

    def _set(self, wait_ns: int) -> None:
        self.wait_ns = min(max(wait_ns, self.interval_ns), _INTERVALS_MAX * self.interval_ns)


class InFlight:
    """Clients with an unacknowledged message, in the order of sending.

    Args:
        probes: if many are unanswered, first repeat only the last, as in a tail loss probe (RFC 8985). Its
            acknowledgement shows that any others which remain were lost.
    """

    def __init__(self, *, resend_interval_ns: int, probes: bool = False) -> None:
        self._probes = probes
        self._probe: tuple[ClientId, int] | None = None
        """The client that was repeated alone, and when it had been sent before."""
        self._timer = ResendTimer(resend_interval_ns)
        self._sent_ns: dict[ClientId, int] = {}
        self._repeated: set[ClientId] = set()
        """Retransmitted clients. Their acknowledgements are ambiguous and are not used for timing."""
        self._answered_ns = 0
        """Send time of the latest message that is known to have arrived."""
        self._heard_ns = 0
        """When the last acknowledgement arrived, or the last probe was sent."""

    def __len__(self) -> int:
        return len(self._sent_ns)

    def __contains__(self, client: object) -> bool:
        return client in self._sent_ns

    def sent(self, client: ClientId, *, now_ns: int) -> None:
        self._sent_ns.pop(client, None)
        self._sent_ns[client] = now_ns

    def forget(self, client: ClientId) -> None:
        self._sent_ns.pop(client, None)
        self._repeated.discard(client)

    def clear(self) -> None:
        """Forget everything in flight, because the gateway is gone."""
        self._sent_ns.clear()
        self._repeated.clear()

    def acknowledged(self, client: ClientId, *, now_ns: int) -> None:
        """Note that the last message sent for a client has arrived."""
        sent_ns = self._sent_ns.pop(client, None)
        if sent_ns is None:
            return
        self._heard_ns = now_ns
        if self._probe is not None and self._probe[0] == client:
            self._answered_ns, self._probe = max(self._answered_ns, self._probe[1] + 1), None
        if client in self._repeated:
            self._repeated.remove(client)
        elif sent_ns >= self._answered_ns:
            self._answered_ns = sent_ns
            self._timer.answered(after_ns=now_ns - sent_ns)

    def lost(self, *, now_ns: int) -> list[ClientId]:
        """Return the clients that have timed out. The caller must resend or forget each of them."""
        lost: list[ClientId] = []
        for client, sent_ns in self._sent_ns.items():
            if now_ns < self._lost_ns(sent_ns):
                break
            lost.append(client)
        if lost and not self._is_passed_over(self._sent_ns[lost[-1]]):
            if self._is_worth_a_probe(self._sent_ns[lost[0]], now_ns):
                last, sent_ns = next(reversed(self._sent_ns.items()))
                if self._probe is None or self._probe[0] != last or last not in self._repeated:
                    self._probe = last, sent_ns
                lost, self._heard_ns = [last], now_ns
            self._timer.ran_out(clients=len(self._sent_ns))
        self._repeated.update(lost)
        return lost

    def _is_worth_a_probe(self, oldest_ns: int, now_ns: int) -> bool:
        """Probing ends after the longest timeout, because the gateway may be refusing just that client."""
        is_recent = now_ns - oldest_ns < _INTERVALS_MAX * self._timer.interval_ns
        return self._probes and len(self) >= _MANY and is_recent and not self._is_passed_over(oldest_ns)

    def clients(self) -> list[ClientId]:
        return list(self._sent_ns)

    def next_deadline_ns(self) -> int | None:
        """Return when the oldest message times out."""
        return self._lost_ns(next(iter(self._sent_ns.values()))) if self._sent_ns else None

    def _lost_ns(self, sent_ns: int) -> int:
        if self._is_passed_over(sent_ns):
            return sent_ns + self._timer.interval_ns
        # A gateway that is still acknowledging earlier messages is only slow.
        return max(sent_ns, self._heard_ns) + self._timer.wait_ns

    def _is_passed_over(self, sent_ns: int) -> bool:
        """Return True if a message sent after `sent_ns` has already been acknowledged."""
        return sent_ns < self._answered_ns
