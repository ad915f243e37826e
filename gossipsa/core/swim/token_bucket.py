"""Token buckets, which limit the requests accepted from a sender and the rate of our own requests."""

from gossipsa.core.swim.settings import SECOND_NS
from gossipsa.identifiers import GatewayName


class TokenBucket:
    """A token bucket that starts full and refills at a constant rate, up to `burst`."""

    __slots__ = ("_burst", "_filled_ns", "_level_ns", "_token_ns")

    def __init__(self, *, per_second: int, burst: int) -> None:
        self._token_ns = max(1, SECOND_NS // per_second)
        self._burst = burst
        self._level_ns = burst * self._token_ns
        self._filled_ns: int | None = None

    def take(self, wanted: int, now_ns: int) -> int:
        """Take up to `wanted` tokens and return how many were granted. `now_ns` must not decrease."""
        if self._filled_ns is not None:
            self._level_ns = min(self._level_ns + now_ns - self._filled_ns, self._burst * self._token_ns)
        self._filled_ns = now_ns
        granted = min(wanted, self._level_ns // self._token_ns)
        self._level_ns -= granted * self._token_ns
        return granted

    def give_back(self, count: int) -> None:
        """Return tokens that were just granted but not used."""
        self._level_ns = min(self._level_ns + count * self._token_ns, self._burst * self._token_ns)


class SenderTokenBuckets:
    """One token bucket per sender. Beyond `senders_max`, the oldest bucket is discarded."""

    def __init__(self, *, per_second: int, burst: int, senders_max: int) -> None:
        self._per_second = per_second
        self._burst = burst
        self._senders_max = senders_max
        self._allowances: dict[GatewayName, TokenBucket] = {}

    def take(self, sender: GatewayName, wanted: int, now_ns: int) -> int:
        """Use up to `wanted` tokens of a sender and return how many were granted."""
        allowance = self._allowances.get(sender)
        if allowance is None:
            if len(self._allowances) >= self._senders_max:
                del self._allowances[next(iter(self._allowances))]
            allowance = self._allowances[sender] = TokenBucket(per_second=self._per_second, burst=self._burst)
        return allowance.take(wanted, now_ns)

    def give_back(self, sender: GatewayName, count: int) -> None:
        """Return tokens that were just granted to a sender but not used."""
        allowance = self._allowances.get(sender)
        if allowance is not None:
            allowance.give_back(count)
