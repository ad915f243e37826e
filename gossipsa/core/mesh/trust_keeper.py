"""Distributes the trust list through a running mesh, and drops the gateways that it no longer trusts.

Each gateway periodically announces its version to one random member. A new version is announced to several at
once, so it spreads like gossip, and a gateway that misses it catches up soon after.
"""

from collections.abc import Callable, Sequence
from random import Random

from gossipsa.core.mesh.mesh_message import OfferTrust, PassTrust
from gossipsa.core.model.effects import RememberTrust
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.swim.token_bucket import SenderTokenBuckets, TokenBucket
from gossipsa.identifiers import GatewayName
from gossipsa.plain_text import plural
from gossipsa.wire.codec import encode
from gossipsa.wire.keyring import Keyring
from gossipsa.wire.trust import Refusal, TrustError, decode_trust_list

WARN_DAYS = 30
"""If the gateway's mesh identity expires within this many days, it warns at the start and then daily."""

_NS_PER_S = 1_000_000_000
_DAY_S = 86_400
_OFFER_INTERVAL_NS = 10 * _NS_PER_S
_CHECK_INTERVAL_NS = 60 * _NS_PER_S
_FANOUT = 8
_PASSES_PER_SECOND = 1
_PASSES_BURST = 4
_SENDERS_MAX = 1_024
_UNSEALED_PER_SECOND = 4
_UNSEALED_BURST = 16


class TrustKeeper:
    """Keeps the keyring's trust list up to date, and removes untrusted gateways from the keyring."""

    def __init__(self, *, keyring: Keyring, random: Random, outbox: Outbox) -> None:
        self._keyring = keyring
        self._random = random
        self._outbox = outbox
        self._sends: list[tuple[GatewayName, OfferTrust | PassTrust]] = []
        self._passes = SenderTokenBuckets(
            per_second=_PASSES_PER_SECOND, burst=_PASSES_BURST, senders_max=_SENDERS_MAX
        )
        self._unsealed = TokenBucket(per_second=_UNSEALED_PER_SECOND, burst=_UNSEALED_BURST)
        self._dropped: list[tuple[GatewayName, Refusal]] = []
        self._is_news = False
        self._now_ns = 0
        self._offer_ns = 0
        self._check_ns = 0
        self._warn_s = 0

    def start(self, *, now_ns: int) -> None:
        """Check the clock and the validity of the identities, and schedule the first announcement."""
        self._offer_ns = now_ns + int(_OFFER_INTERVAL_NS * self._random.random())
        if self._keyring.calendar.is_implausible:
            self._outbox.report(
                "clock-implausible",
                detail="this host's clock is outside the validity period of its mesh identity, so gossipsa "
                "uses the nearest time within that period; synchronise the clock (NTP)",
            )
        self._check(now_ns)

    @property
    def is_distrusted(self) -> bool:
        """True if the trust list revokes this gateway's own identity, or the authority that issued it."""
        return self._keyring.own_refusal() in (Refusal.REVOKED, Refusal.UNKNOWN_AUTHORITY)

    def next_deadline_ns(self) -> int:
        return self._now_ns if self._is_news else min(self._offer_ns, self._check_ns)

    def tick(self, *, live: Callable[[], Sequence[GatewayName]], now_ns: int) -> None:
        """Check the identities, and announce the list's version to some live members, when each is due."""
        if now_ns >= self._check_ns:
            self._check(now_ns)
        if self._is_news:
            names = live()
            for name in self._random.sample(names, min(_FANOUT, len(names))):
                self.offer(name)
            self._is_news = False
        if now_ns >= self._offer_ns:
            names = live()
            if names:
                self.offer(self._random.choice(names))
            self._offer_ns = now_ns + int(_OFFER_INTERVAL_NS * (0.5 + self._random.random()))

    def gateway_joined(self, name: GatewayName, *, live: int) -> None:
        """Announce the version to a new member, with a probability such that about `_FANOUT` gateways do."""
        if live <= _FANOUT or self._random.random() * live < _FANOUT:
            self.offer(name)

    def offer(self, name: GatewayName) -> None:
        """Announce this gateway's trust list version to another gateway."""
        self._sends.append((name, OfferTrust(version=self._keyring.trust.version)))

    def hear_offer(self, sender: GatewayName, offer: OfferTrust, *, now_ns: int) -> None:
        """Send the list to a gateway with an older version, or request it from one with a newer version."""
        version = self._keyring.trust.version
        if offer.version == version or not self._passes.take(sender, 1, now_ns):
            return
        if offer.version > version:
            self.offer(sender)
        else:
            self._sends.append((sender, PassTrust(trust_list=encode(self._keyring.trust))))

    def hear_unsealed(self, data: bytes, *, now_ns: int) -> None:
        """Handle a list that arrived outside a session, at a limited rate. Its signature authenticates it."""
        if self._unsealed.take(1, now_ns):
            self.take(data, whence="an introduction", now_ns=now_ns)

    def take(self, data: bytes, *, whence: str, now_ns: int) -> None:
        """Adopt a trust list if it is a valid successor of the current one."""
        try:
            newer = decode_trust_list(data)
        except TrustError as error:
            self._outbox.report("trust-list-refused", detail=f"{error}, from {whence}")
            return
        if newer == self._keyring.trust:
            return
        if not self._keyring.follow(newer):
            self._outbox.report(
                "trust-list-refused",
                detail=f"version {newer.version} is not a valid successor of the current trust list, from "
                f"{whence}",
            )
            return
        self._outbox.report("trust-list-accepted", detail=f"version {newer.version}, from {whence}")
        self._outbox.do(RememberTrust(trust_list=data))
        self._is_news, self._now_ns = True, now_ns
        self._check(now_ns)

    def take_dropped(self) -> tuple[tuple[GatewayName, Refusal], ...]:
        """Return and clear the gateways that were removed from the keyring, each with the reason."""
        dropped, self._dropped = tuple(self._dropped), []
        return dropped

    def take_sends(self) -> tuple[tuple[GatewayName, OfferTrust | PassTrust], ...]:
        """Return and clear the messages that wait to be sent."""
        sends, self._sends = tuple(self._sends), []
        return sends

    def _check(self, now_ns: int) -> None:
        self._check_ns = now_ns + _CHECK_INTERVAL_NS
        self._dropped += self._keyring.drop_refused()
        now_s, own = self._keyring.calendar.now_s, self._keyring.own
        if now_s < self._warn_s:
            return
        refusal = self._keyring.own_refusal()
        left_s = own.not_after_s - now_s
        if refusal is not None:
            self._outbox.report("own-identity-refused", detail=refusal.value)
        elif left_s < WARN_DAYS * _DAY_S:
            self._outbox.report(
                "identity-ends-soon",
                detail="the mesh identity expires in "
                f"{plural(left_s // _DAY_S, 'day') if left_s >= _DAY_S else 'less than a day'}",
            )
        else:
            return
        self._warn_s = now_s + _DAY_S
