"""What was sent to one gateway over a stream and is not acknowledged, and when it counts as lost.

A stream loses nothing unless it breaks. Mostly the other side is slow, and what is sent again makes it
slower: gateways that take many clients over would spend all their time on each other's repetitions. So the
wait follows the time that answers take, as in RFC 6298.
"""

from __future__ import annotations

from gossipsa.identifiers import ClientId

UNDER_WAY_MAX = 1_024
"""Of short words about clients: others wait for room."""
_MANY = 8
"""To repeat fewer keeps nobody busy."""
_INTERVALS_MAX = 8
_ROUND_TRIPS = 3


class ResendTimer:
    """How long an acknowledgement is waited for: `wait_ns`.

    Args:
        interval_ns: at least.
    """

    def __init__(self, interval_ns: int) -> None:
        self.interval_ns = self.wait_ns = interval_ns

    def answered(self, *, after_ns: int) -> None:
        """Something was acknowledged that was sent once only (Karn's rule)."""
        self._set(_ROUND_TRIPS * after_ns)

    def ran_out(self, *, clients: int) -> None:
        """While so many were under way."""
        if clients >= _MANY:
            self._set(2 * self.wait_ns)

    def _set(self, wait_ns: int) -> None:
        self.wait_ns = min(max(wait_ns, self.interval_ns), _INTERVALS_MAX * self.interval_ns)


class InFlight:
    """Clients of whom something was sent, in the order of sending."""

    def __init__(self, *, resend_interval_ns: int) -> None:
        self._timer = ResendTimer(resend_interval_ns)
        self._sent_ns: dict[ClientId, int] = {}
        self._repeated: set[ClientId] = set()
        """Of these nobody can say which sending an acknowledgement is for."""
        self._answered_ns = 0
        """When the latest was sent that is known to have arrived."""
        self._heard_ns = 0
        """When anything was last acknowledged."""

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
        """The gateway is gone: nothing will be acknowledged."""
        self._sent_ns.clear()
        self._repeated.clear()

    def acknowledged(self, client: ClientId, *, now_ns: int) -> None:
        """What was sent last of it has arrived."""
        sent_ns = self._sent_ns.pop(client, None)
        if sent_ns is None:
            return
        self._heard_ns = now_ns
        if client in self._repeated:
            self._repeated.remove(client)
        elif sent_ns >= self._answered_ns:
            self._answered_ns = sent_ns
            self._timer.answered(after_ns=now_ns - sent_ns)

    def lost(self, *, now_ns: int) -> list[ClientId]:
        """Those that have to be sent again now, or be forgotten."""
        lost: list[ClientId] = []
        for client, sent_ns in self._sent_ns.items():
            if now_ns < self._lost_ns(sent_ns):
                break
            lost.append(client)
        self._repeated.update(lost)
        if lost and not self._is_passed_over(self._sent_ns[lost[-1]]):
            self._timer.ran_out(clients=len(self._sent_ns))
        return lost

    def clients(self) -> list[ClientId]:
        return list(self._sent_ns)

    def next_deadline_ns(self) -> int | None:
        """When the first one counts as lost."""
        return self._lost_ns(next(iter(self._sent_ns.values()))) if self._sent_ns else None

    def _lost_ns(self, sent_ns: int) -> int:
        if self._is_passed_over(sent_ns):
            return sent_ns + self._timer.interval_ns
        # A gateway that has yet to come to it, and is acknowledging what came before, is only slow.
        return max(sent_ns, self._heard_ns) + self._timer.wait_ns

    def _is_passed_over(self, sent_ns: int) -> bool:
        """True if what followed in the stream has arrived."""
        return sent_ns < self._answered_ns
