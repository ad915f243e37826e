"""Distributes renewed mesh identities through a running mesh.

The operator gives all of them to one gateway. Each gateway that learns a new identity gossips it to a few
others, and a gateway that receives its own starts to use it. A gateway that was down gets its identity when
it returns, because its membership entry still shows the old one.

Identities that were signed with an enrolment key are stored and gossiped in the same way, so that all
gateways still know them after the key has expired (see `Keyring`).

An identity is public, and useless without the gateway's private keys, so any gateway may forward it.
"""

from collections.abc import Callable, Iterable, Sequence
from random import Random
from typing import Annotated

from msgspec import Meta

from gossipsa.core.model.effects import RememberIdentities
from gossipsa.core.model.outbox import Outbox
from gossipsa.core.swim.member import MemberView
from gossipsa.core.swim.token_bucket import SenderTokenBuckets
from gossipsa.identifiers import GatewayName
from gossipsa.plain_text import plural
from gossipsa.wire.codec import Value, encode
from gossipsa.wire.identity import IDENTITY_BYTES_MAX, IdentityError, MeshIdentity, decode_identity
from gossipsa.wire.keyring import PEERS_MAX, Keyring

IDENTITIES_MAX = 64
"""The maximum number of identities in one message."""

_NS_PER_S = 1_000_000_000
_FANOUT = 8
_TELL_INTERVAL_NS = 3 * _NS_PER_S
_LOOKS_PER_SECOND = 100
_SENDERS_MAX = 1_024


class PassIdentities(Value, frozen=True, tag=42):
    """Distributes renewed mesh identities, which may include the receiver's own."""

    identities: Annotated[
        tuple[Annotated[bytes, Meta(max_length=IDENTITY_BYTES_MAX)], ...], Meta(max_length=IDENTITIES_MAX)
    ]
    """Each element is an encoded `MeshIdentity`."""


class RenewedIdentities:
    """Accepts renewed mesh identities, and forwards them."""

    def __init__(self, *, keyring: Keyring, random: Random, outbox: Outbox) -> None:
        self._keyring = keyring
        self._random = random
        self._outbox = outbox
        self._newest: dict[GatewayName, bytes] = {}
        self._untold: list[bytes] = []
        self._newcomers: set[GatewayName] = set()
        """Newly enrolled gateways that still need the identities of the gateways that are down."""
        self._sends: list[tuple[GatewayName, PassIdentities]] = []
        self._looks = SenderTokenBuckets(
            per_second=_LOOKS_PER_SECOND, burst=PEERS_MAX, senders_max=_SENDERS_MAX
        )
        self._is_renewed = False
        self._now_ns = 0
        self._tell_ns = 0

    def next_deadline_ns(self) -> int | None:
        """Return when identities must be sent next; None if no renewed identity is known."""
        if self._untold:
            return self._now_ns
        return self._tell_ns if self._newest else None

    def take(self, identities: Sequence[bytes], *, sender: GatewayName | None, now_ns: int) -> None:
        """Verify and store renewed identities. `sender` is None if they come from the operator."""
        known = frozenset(self._newest.values())
        unknown = [encoded for encoded in identities if encoded not in known]
        if sender is not None:
            unknown = unknown[: self._looks.take(sender, len(unknown), now_ns)]
        news = [encoded for encoded in unknown if self._learn(encoded)]
        self._spread(news, now_ns)
        if known and not news and known != frozenset(self._newest.values()):
            # Another identity was stored before our own renewal was read back, and has replaced it on disk.
            self._store()

    def record_enrolled(self, *, now_ns: int) -> None:
        """Store and gossip the identities from enrolment keys that the keyring has newly admitted."""
        news = [peer for peer in self._keyring.take_enrolled() if self._newest.get(peer.name) != peer.encoded]
        for peer in news:
            self._newest[peer.name] = peer.encoded
            self._newcomers.add(peer.name)
            detail = f"enrolment key {peer.identity.serial.hex()}"
            self._outbox.report("gateway-enrolled", gateway=peer.name, detail=detail)
        self._spread([peer.encoded for peer in news], now_ns)

    def _spread(self, news: Sequence[bytes], now_ns: int) -> None:
        if news:
            # Drop the identities of expelled gateways.
            gone = [name for name in self._newest if self._keyring.identity_of(name) is None]
            for name in gone:
                del self._newest[name]
                self._newcomers.discard(name)
            self._untold += news
            self._now_ns = now_ns
            self._store()

    def _store(self) -> None:
        # Former identities keep their key's places taken after a restart. A name's last entry counts.
        former = set(map(encode, self._keyring.places_in_open_keys())).difference(self._newest.values())
        self._outbox.do(RememberIdentities(identities=(*sorted(former), *self._newest.values())))

    def tick(self, members: Callable[[], Iterable[MemberView]], *, now_ns: int) -> None:
        """Gossip new identities, and periodically send members that show an old identity their new one."""
        if not self._untold and (not self._newest or now_ns < self._tell_ns):
            return
        live = [member for member in members() if member.state.live]
        if self._untold:
            untold, self._untold = self._untold, []
            parts = _messages(untold)
            for member in self._random.sample(live, min(_FANOUT, len(live))):
                self._sends += ((member.name, part) for part in parts)
        if now_ns >= self._tell_ns:
            self._tell_newcomers({member.name for member in live})
            for member in live:
                newest = self._newest.get(member.name, member.identity)
                # Many gateways may know the new identity. About `_FANOUT` of them send it.
                if newest != member.identity and self._random.random() * len(live) < _FANOUT:
                    self._sends.append((member.name, PassIdentities(identities=(newest,))))
            self._tell_ns = now_ns + int(_TELL_INTERVAL_NS * (0.5 + self._random.random()))

    def _tell_newcomers(self, live: set[GatewayName]) -> None:
        """Vouch for the gateways that are down. Their enrolment keys may expire before they return."""
        for newcomer in sorted(self._newcomers & live):
            self._newcomers.remove(newcomer)
            down = sorted(self._newest.keys() - live - {self._keyring.name})
            identities = [self._newest[name] for name in down if name in self._keyring]
            self._sends += ((newcomer, part) for part in _messages(identities))

    def take_sends(self) -> tuple[tuple[GatewayName, PassIdentities], ...]:
        """Return and clear the messages that wait to be sent."""
        sends, self._sends = tuple(self._sends), []
        return sends

    def take_renewed(self) -> bool:
        """Return True if this gateway's own identity was renewed since the last call."""
        is_renewed, self._is_renewed = self._is_renewed, False
        return is_renewed

    def _learn(self, encoded: bytes) -> bool:
        """Add an identity to the keyring. Returns True if it is new and was accepted."""
        try:
            identity = decode_identity(encoded)
        except IdentityError as error:
            self._outbox.report("identity-refused", detail=str(error))
            return False
        if identity.name == self._keyring.name:
            if encoded == self._keyring.identity:
                # A stored renewal is already in use after a restart, and must stay stored.
                self._newest[identity.name] = encoded
            is_news = self._keyring.renew(identity)
            if is_news:
                self._is_renewed = True
                self._outbox.report("identity-renewed", detail=_describe(identity))
        else:
            before = self._keyring.identity_of(identity.name)
            self._keyring.meet(encoded, is_vouched=True)
            is_news = before != identity == self._keyring.identity_of(identity.name)
        if is_news:
            self._newest[identity.name] = encoded
        return is_news


def _messages(identities: Sequence[bytes]) -> list[PassIdentities]:
    return [
        PassIdentities(identities=tuple(identities[start : start + IDENTITIES_MAX]))
        for start in range(0, len(identities), IDENTITIES_MAX)
    ]


def _describe(identity: MeshIdentity) -> str:
    days = (identity.not_after_s - identity.not_before_s) // 86_400
    return f"serial {identity.serial.hex()}, valid for {plural(days, 'day')}"
